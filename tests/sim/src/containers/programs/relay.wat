;; Answers every request with what the service `web` answers.
(data (i32.const 400) "net/web")
(data (i32.const 500) "GET / HTTP/1.0\r\n\r\n")
(func (export "_start") (local $client i32) (local $web i32) (local $length i32)
    (loop $next
        (if (call $read (local.tee $client (call $accept))) (then
            (if (local.tee $web (call $open (i32.const 4) (i32.const 7) (i32.const 0))) (then
                (drop (call $write (local.get $web) (i32.const 500) (i32.const 18)))
                (loop $more
                    (if (local.tee $length (call $read (local.get $web))) (then
                        (br_if $more (i32.eqz
                            (call $write (local.get $client) (i32.const 1000) (local.get $length)))))))
                (drop (call $fd_close (local.get $web)))))))
        (drop (call $fd_close (local.get $client)))
        (br $next)))
