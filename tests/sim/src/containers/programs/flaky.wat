;; Begins to listen late. In every other start, it hangs after a few connections.
(func (export "_start") (local $count i32)
    (drop (call $random_get (i32.const 500) (i32.const 1)))
    (drop (call $wait (i64.const 700) (i32.const 1)))
    (loop $next
        (drop (call $fd_close (call $accept)))
        (br_if $next (i32.and (i32.load (i32.const 500)) (i32.const 1)))
        (br_if $next (i32.lt_u (local.tee $count (i32.add (local.get $count) (i32.const 1))) (i32.const 3))))
    (loop $hang (drop (call $wait (i64.const 60000) (i32.const 1))) (br $hang)))
