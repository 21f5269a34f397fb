;; Serves many connections at once. Without `$forwards`, it sends back what it receives. Otherwise it joins each
;; to a connection of its own to the service `echo`. It traps if its memory has lost a write.
(data (i32.const 400) "net/echo")
;; For each descriptor below 32, the byte at 600 is the one to which its input goes, or 0.
(global $stamps (mut i32) (i32.const 0))

;; Writes a number to the next of 32 chunks, after checking the one from the last time round.
(func $stamp (local $at i32)
    (local.set $at (i32.shl (i32.and (global.get $stamps) (i32.const 31)) (i32.const 12)))
    (if (i32.ne (i32.load offset=65536 (local.get $at)) (i32.shr_u (global.get $stamps) (i32.const 5)))
        (then unreachable))
    (i32.store offset=65536 (local.get $at) (i32.add (i32.load offset=65536 (local.get $at)) (i32.const 1)))
    (global.set $stamps (i32.add (global.get $stamps) (i32.const 1))))

(func $join (local $client i32) (local $peer i32)
    (if (i32.eqz (local.tee $client (local.tee $peer (call $accept)))) (then return))
    (if (global.get $forwards)
        (then (local.set $peer (call $open (i32.const 4) (i32.const 8) (i32.const 0)))))
    (if (i32.eqz (local.get $peer)) (then (drop (call $fd_close (local.get $client))) return))
    (i32.store8 offset=600 (local.get $client) (local.get $peer))
    (i32.store8 offset=600 (local.get $peer) (local.get $client)))

(func $forward (param $fd i32) (local $peer i32) (local $length i32)
    (local.set $peer (i32.load8_u offset=600 (local.get $fd)))
    (call $stamp)
    (if (local.tee $length (call $read (local.get $fd))) (then
        (if (i32.eqz (call $write (local.get $peer) (i32.const 1000) (local.get $length))) (then return))))
    (i32.store8 offset=600 (local.get $fd) (i32.const 0))
    (i32.store8 offset=600 (local.get $peer) (i32.const 0))
    (drop (call $fd_close (local.get $fd)))
    (drop (call $fd_close (local.get $peer))))

;; Waits until descriptors can be read, and returns how many. Subscriptions are at 4,096, and events at 6,144.
(func $poll (result i32) (local $fd i32) (local $count i32) (local $at i32)
    (loop $next
        (if (i32.load8_u offset=600 (local.get $fd)) (then
            (local.set $at (i32.mul (local.get $count) (i32.const 48)))
            (i32.store offset=4096 (local.get $at) (local.get $fd))
            (i32.store8 offset=4104 (local.get $at) (i32.const 1))
            (i32.store offset=4112 (local.get $at) (local.get $fd))
            (local.set $count (i32.add (local.get $count) (i32.const 1)))))
        (br_if $next (i32.lt_u (local.tee $fd (i32.add (local.get $fd) (i32.const 1))) (i32.const 32))))
    (if (call $poll_oneoff (i32.const 4096) (i32.const 6144) (local.get $count) (i32.const 8)) (then unreachable))
    (i32.load (i32.const 8)))

(func (export "_start") (local $events i32) (local $fd i32)
    (drop (memory.grow (i32.const 2)))
    (i32.store8 (i32.const 603) (i32.const 3))
    (loop $again
        (local.set $events (call $poll))
        ;; The listener comes last, so that no event is left for a descriptor that it uses again.
        (loop $next
            (local.set $events (i32.sub (local.get $events) (i32.const 1)))
            (local.set $fd (i32.load offset=6144 (i32.shl (local.get $events) (i32.const 5))))
            (if (i32.eq (local.get $fd) (i32.const 3))
                (then (call $join))
                (else (if (i32.load8_u offset=600 (local.get $fd)) (then (call $forward (local.get $fd))))))
            (br_if $next (local.get $events)))
        (br $again)))
