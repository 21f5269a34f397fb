//! The date that programs see.

use serde_json::json;

use super::{PRELUDE, ask, run};
use crate::tests::world::World;

/// Answers every request with the first digit of the seconds since 1970, if they have ten.
const SERVER: &str = r#"(data (i32.const 100) "HTTP/1.1 200 OK\r\n"
        "Connection: close\r\nContent-Length: 1\r\n\r\n")
    (func (export "_start") (local $fd i32) (loop $next
        (drop (call $accept (i32.const 3) (i32.const 0) (i32.const 12)))
        (local.set $fd (i32.load (i32.const 12)))
        (drop (call $read (local.get $fd)))
        (drop (call $time (i32.const 0) (i64.const 0) (i32.const 16)))
        (i64.store8 (i32.const 157) (i64.add (i64.const 48)
            (i64.div_u (i64.load (i32.const 16)) (i64.const 1000000000000000000))))
        (call $write (local.get $fd) (i32.const 100) (i32.const 58))
        (drop (call $close (local.get $fd)))
        (br $next)))"#;
const TIME: &str = r#"(import "wasi_snapshot_preview1" "clock_time_get"
    (func $time (param i32 i64 i32) (result i32)))"#;

#[test]
fn a_running_program_sees_the_date_after_the_wall_clock_was_set() {
    let text = format!("(module {TIME} {PRELUDE} {SERVER})");
    let buffer = wast::parser::ParseBuffer::new(&text).unwrap();
    let binary = wast::parser::parse::<wast::Wat<'_>>(&buffer).unwrap().encode().unwrap();
    let mut world = World::with_containers();
    run(&mut world, "date", &binary, json!({}));
    world.pass_ms(1_000);
    for digit in [3, 2] {
        let now = world.now();
        world.node_mut(1).handle_wall_clock(digit * 1_000_000_000 + 500, now);
        world.pass_ms(200);
        assert_eq!(ask(&mut world, "date", 1), [digit.to_string()]);
    }
}
