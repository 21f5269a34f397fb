;; Answers every request with the `$length` bytes at 8,192.
(func (export "_start") (local $client i32)
    (loop $next
        (if (call $read (local.tee $client (call $accept)))
            (then (drop (call $write (local.get $client) (i32.const 8192) (global.get $length)))))
        (drop (call $fd_close (local.get $client)))
        (br $next)))
