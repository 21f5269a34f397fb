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

/// Each segment takes a chunk: 6 MiB, which is more than all small programs have.
pub(super) fn large_program() -> Vec<u8> {
    let data: String =
        (0..1_536).map(|it| format!(r#"(data (i32.const {}) "x")"#, it << 12)).collect();
    assemble(&format!(
        r#"(module (memory (export "memory") 96) {data} (func (export "_start") (loop br 0)))"#
    ))
}

#[test]
fn large_code_borrows_the_memory_of_the_data_once_and_returns_it() {
    let mut world = World::with_containers();
    let capacity = |world: &World| world.node.kv().unwrap().machine().memory_max_bytes();
    let binary = large_program();
    let whole = capacity(&world);
    run(&mut world, "web", &server(200, "v1"), json!({}));
    let borrowed = get(&mut world, "/v1/schedule")["borrowed_bytes"].as_u64().unwrap();
    run(&mut world, "large", &binary, json!({ "replicas": 2, "resources": { "cpu_millis": 1 } }));
    world.pass_ms(500);
    let (status, taken) = (get(&mut world, "/v1/schedule"), whole - capacity(&world) - (1 << 20));
    assert_eq!(status["replicas"].as_array().unwrap().len(), 3, "{}", log(&mut world, "large"));
    assert!((8 << 20..9 << 20).contains(&taken), "{taken}");
    assert_eq!(status["borrowed_bytes"], borrowed + taken as u64);

    succeed(&mut world, "DELETE", "/v1/containers/large", b"");
    world.pass_ms(500);
    assert_eq!(get(&mut world, "/v1/schedule")["borrowed_bytes"], borrowed);
}
