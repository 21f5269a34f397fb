;; Computes with recursion, floats, growing memory and a file, prints its state in each round, and exits.
;; The output depends only on `$version`. Random bytes only reach the memory.
(data (i32.const 400) "file")
(global $state (mut i64) (i64.const 1))
(type $step (func (param i32)))
(table funcref (elem $descend $stir))

(func $stir (param $unused i32) (local $at i32)
    (local.set $at (i32.add (i32.const 60000) (i32.and (i32.wrap_i64 (global.get $state)) (i32.const 16383))))
    (global.set $state (i64.add
        (i64.rotl (i64.mul (global.get $state) (i64.const 6364136223846793005)) (i64.const 23))
        (i64.add (i64.load (local.get $at))
            (i64.reinterpret_f64 (f64.sqrt (f64.convert_i64_u (global.get $state)))))))
    (i64.store (local.get $at) (global.get $state)))

(func $descend (param $depth i32) (local $before i64)
    (local.set $before (global.get $state))
    (call_indirect (type $step) (i32.sub (local.get $depth) (i32.const 1)) (i32.eqz (local.get $depth)))
    (call_indirect (type $step) (i32.sub (local.get $depth) (i32.const 1)) (i32.eqz (local.get $depth)))
    (global.set $state (i64.xor (global.get $state) (i64.shr_u (local.get $before) (i64.const 7)))))

(func $print
    (i64.store (i32.const 500)
        (i64.add (i64.and (global.get $state) (i64.const 0x0f0f0f0f0f0f0f0f)) (i64.const 0x6161616161616161)))
    (i32.store8 (i32.const 508) (i32.const 10))
    (drop (call $write (i32.const 1) (i32.const 500) (i32.const 9))))

(func (export "_start") (local $fd i32) (local $round i32)
    (global.set $state (i64.extend_i32_u (i32.add (global.get $version) (i32.const 1))))
    (drop (memory.grow (i32.const 1)))
    (local.set $fd (call $open (i32.const 3) (i32.const 4) (i32.const 1)))
    (loop $next
        (call $descend (i32.const 8))
        (memory.copy (i32.const 60001) (i32.const 60000) (i32.const 12000))
        (drop (call $write (local.get $fd) (i32.const 65000) (i32.const 700)))
        (drop (call $random_get (i32.const 600) (i32.const 8)))
        (call $print)
        (br_if $next (i32.lt_u (local.tee $round (i32.add (local.get $round) (i32.const 1))) (i32.const 20))))
    ;; The time of a file is part of the state, and depends on when the program runs.
    (drop (call $set_times (local.get $fd) (i64.const 0) (i64.const 0) (i32.const 4)))
    (local.set $fd (call $open (i32.const 3) (i32.const 4) (i32.const 0)))
    (loop $more
        (global.set $state (i64.xor (global.get $state) (i64.load (i32.const 1000))))
        (br_if $more (call $read (local.get $fd))))
    (call $print))
