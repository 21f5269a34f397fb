//! What programs may reserve and write, and what they are told beyond that.

use super::*;

/// The log of a job with so much memory.
fn outcome(world: &mut World, memory_bytes: usize, fields: &str, body: &str) -> String {
    let binary = assemble(&format!(
        r#"(module {fields} (export "memory" (memory 0)) (func $start (export "_start") {body}))"#
    ));
    let name = format!("job{}", world.now().as_millis());
    let resources = json!({ "memory_bytes": memory_bytes });
    run(world, &name, &binary, json!({ "restart": "never", "resources": resources }));
    log(world, &name)
}

#[test]
fn only_written_memory_counts_and_each_limit_names_its_option() {
    const DONE: &str = "exited with code 0";
    let mut world = World::with_containers();
    let top = "(i32.store (i32.const 0xffffffc) (i32.const 1))";
    let fill = "(memory.fill (i32.const 0) (i32.const 1) (i32.const 600000))";
    for (mib, fields, body, expected) in [
        (1, "(memory 257)", fill, DONE),
        (1, "(memory 4096)", top, DONE),
        // The table of chunks takes half of it.
        (
            1,
            "(memory 4096)",
            &format!("{top} {fill} (loop br 0)"),
            "its 1048576 bytes of memory, at least 1",
        ),
        (1, "(memory 4097)", "", "268500992 bytes of memory, and the limit is 268435456"),
        (2, "(memory 4097)", "", DONE),
        (1, "(memory 65536)", "", "(resources.memory_bytes) to 16Mi"),
        (1, "(memory 1) (table 131072 funcref)", "", DONE),
        (1, "(memory 1) (table 131073 funcref)", "", "131073 elements, and the limit is 131072"),
        (1, "(memory 1)", "(call $start)", "more than its 65536 bytes of stack"),
    ] {
        let log = outcome(&mut world, mib << 20, fields, body);
        assert!(log.contains(expected), "{fields} {body}: {log}");
        assert_eq!(log.contains("raise --memory"), expected != DONE, "{log}");
    }
    let log = outcome(&mut world, 4 << 20, "(memory 1) (table 9000000 funcref)", "");
    assert!(log.contains("the limit is 262144; no option raises that"), "{log}");
}
