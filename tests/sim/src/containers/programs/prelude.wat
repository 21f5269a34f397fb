;; What all programs begin with. It uses the memory below 400, and `$read` receives at 1,000.
(import "wasi_snapshot_preview1" "args_get" (func $args_get (param i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "args_sizes_get" (func $args_sizes_get (param i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "fd_close" (func $fd_close (param i32) (result i32)))
(import "wasi_snapshot_preview1" "fd_filestat_set_times"
    (func $set_times (param i32 i64 i64 i32) (result i32)))
(import "wasi_snapshot_preview1" "fd_read" (func $fd_read (param i32 i32 i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "fd_write" (func $fd_write (param i32 i32 i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "path_open"
    (func $path_open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "poll_oneoff" (func $poll_oneoff (param i32 i32 i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "random_get" (func $random_get (param i32 i32) (result i32)))
(import "wasi_snapshot_preview1" "sock_accept" (func $sock_accept (param i32 i32 i32) (result i32)))

;; Returns the error number.
(func $write (param $fd i32) (param $at i32) (param $length i32) (result i32)
    (i32.store (i32.const 0) (local.get $at))
    (i32.store (i32.const 4) (local.get $length))
    (call $fd_write (local.get $fd) (i32.const 0) (i32.const 1) (i32.const 8)))

;; Returns the number of bytes: 0 at the end, after an error, or after a second without any.
(func $read (param $fd i32) (result i32)
    (i32.store8 (i32.const 256) (i32.const 1))
    (i32.store (i32.const 264) (local.get $fd))
    (if (i32.eqz (call $wait (i64.const 1000) (i32.const 2))) (then (return (i32.const 0))))
    (i32.store (i32.const 0) (i32.const 1000))
    (i32.store (i32.const 4) (i32.const 3000))
    (i32.store (i32.const 8) (i32.const 0))
    (drop (call $fd_read (local.get $fd) (i32.const 0) (i32.const 1) (i32.const 8)))
    (i32.load (i32.const 8)))

;; Waits for the clock, and with two subscriptions for that of `$read`. Returns whether that one has fired.
(func $wait (param $millis i64) (param $subscriptions i32) (result i32)
    (i32.store (i32.const 216) (i32.const 1))
    (i64.store (i32.const 224) (i64.mul (local.get $millis) (i64.const 1000000)))
    (i32.store8 (i32.const 346) (i32.const 0))
    (drop (call $poll_oneoff (i32.const 200) (i32.const 304) (local.get $subscriptions) (i32.const 8)))
    (i32.or (i32.load8_u (i32.const 314)) (i32.load8_u (i32.const 346))))

;; Opens the path at 400 for reading and appending. Returns 0 after an error.
(func $open (param $root i32) (param $length i32) (param $creates i32) (result i32)
    (i32.store (i32.const 12) (i32.const 0))
    (drop (call $path_open (local.get $root) (i32.const 0) (i32.const 400) (local.get $length)
        (local.get $creates) (i64.const 66) (i64.const 0) (i32.const 1) (i32.const 12)))
    (i32.load (i32.const 12)))

(func $accept (result i32)
    (drop (call $sock_accept (i32.const 3) (i32.const 0) (i32.const 12)))
    (i32.load (i32.const 12)))
