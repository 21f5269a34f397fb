;; Appends records to the key with the name of its container. `owners.rs` describes them.
(data (i32.const 400) "kv/")
(func (export "_start") (local $fd i32) (local $length i32)
    (drop (call $args_get (i32.const 0) (i32.const 403)))
    (drop (call $args_sizes_get (i32.const 0) (i32.const 4)))
    (local.set $length (i32.add (i32.load (i32.const 4)) (i32.const 2)))
    (drop (call $random_get (i32.const 500) (i32.const 8)))
    (loop $again
        (drop (call $wait (i64.const 10) (i32.const 1)))
        (br_if $again (i32.eqz (local.tee $fd (call $open (i32.const 3) (local.get $length) (i32.const 1))))))
    (loop $next
        (i32.store (i32.const 508) (i32.add (i32.load (i32.const 508)) (i32.const 1)))
        (if (i32.eqz (call $write (local.get $fd) (i32.const 500) (i32.const 16)))
            (then (i32.store (i32.const 512) (i32.load (i32.const 508)))))
        (drop (call $wait (i64.const 60) (i32.const 1)))
        (br $next)))
