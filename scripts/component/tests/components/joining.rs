//! What the joiner makes of small components, and what it refuses.

use component::STORE_SECTION;
use wasi::Status;

use crate::guest::COMMAND;
use crate::support::{Node, binary, join};

const LINKED: &str = include_str!("linked.wat");

/// Checks that definitions are refused before anything of the adapter is needed.
#[track_caller]
fn assert_refused(definitions: &str, reason: &str) {
    let component = binary(&format!("(component {definitions})"));
    let error = component::join(&component, &binary("(module)")).unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn modules_are_linked_as_an_engine_would() {
    let module = join(&binary(LINKED)).unwrap();
    wasmparser::Validator::new().validate_all(&module).unwrap();
    assert_eq!(module, join(&binary(LINKED)).unwrap());
    assert!(!String::from_utf8_lossy(&module).contains("never-called"));
    let mut node = Node::start(&module, &[]);
    assert_eq!(node.settle(), Status::Exited(42), "{}", node.report());
    assert!(node.report().contains("cleanup"));
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn other_versions_and_types_are_refused() {
    for (changes, reason) in [
        (&[("@0.2.12", "@0.2.0-rc-2023-11-10")][..], "from 'wasi:cli/exit@0.2.0-rc-2023-11-10'"),
        (&[("@0.2.12", "@0.21.0")], "from 'wasi:cli/exit@0.21.0'"),
        (&[("exit-with-code", "leave")], "imports 'leave' from"),
        (&[("u8", "u64"), ("$exit (param i32)", "$exit (param i64)")], "with a wrong type"),
        (&[("cli/run", "http/incoming-handler"), ("\"run\"", "\"handle\"")], "with a wrong type"),
        (&[("(realloc $low)", "(realloc $low) string-encoding=utf16")], "UTF-16"),
        (&[("1 3)", "65536)")], "4 GiB"),
        (&[("(call $low", "(call 99")], "out of range"),
    ] {
        let text =
            changes.iter().fold(LINKED.to_owned(), |text, (old, new)| text.replace(old, new));
        let error = join(&binary(&text)).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
#[ignore = "needs scripts/image --adapter --adapter-guest"]
fn only_a_component_that_uses_the_store_is_marked_and_gets_the_code_for_that() {
    let has = |module: &[u8], text: &str| memchr::memmem::find(module, text.as_bytes()).is_some();
    let plain = join(&binary(LINKED)).unwrap();
    assert!(!has(&plain, STORE_SECTION) && !has(&plain, "draft#[method]bucket"));
    assert!(has(&COMMAND[..32], STORE_SECTION) && has(&COMMAND, "draft#[method]bucket"));
    let with_path = LINKED.replace("1 3)", r#"1 3) (data (i32.const 60000) "/kv/a")"#);
    assert!(has(&join(&binary(&with_path)).unwrap()[..32], STORE_SECTION));
}

#[test]
fn refusals_name_the_problem() {
    assert_refused("", "build it for the world wasi:http/proxy or wasi:cli/command");
    assert_refused("(core instance (instantiate 0))", "not valid");
    assert_refused(r#"(import "wasi:http/types@0.3.0" (instance))"#, "WASI 0.3 is not supported");
    assert_refused("(core func (canon waitable-set.new))", "tasks or threads");
    assert_refused(
        r#"(import "wasi:keyvalue/store@0.2.0" (instance (export "open" (func))))
        (core func (canon lower (func 0 "open")))"#,
        "imports 'open' from 'wasi:keyvalue/store@0.2.0'",
    );
    for (module, reason) in [
        ("(memory 1) (memory 1)", "several memories"),
        ("(memory i64 1)", "64 bits"),
        ("(type (struct))", "garbage-collected"),
        (r#"(memory 1) (data (i32.const 65536) "a")"#, "outside its memory"),
    ] {
        assert_refused(&format!("(core module {module}) (core instance (instantiate 0))"), reason);
    }
}

#[test]
fn work_is_bounded() {
    // What stays within the limits is refused for having no exports.
    let nested = |levels, copies| {
        let instances = "(instance (instantiate 0))".repeat(copies);
        (1..levels).fold(String::new(), |inner, _| format!("(component {inner}) {instances}"))
    };
    assert_refused(&nested(16, 1), "exports []");
    assert_refused(&nested(17, 1), "more than 16 levels");
    assert_refused(&nested(16, 10), "repeatedly");
    let module = format!(r#"(core module (data "{}"))"#, "a".repeat(65_000));
    for (copies, reason) in [(17, "exports []"), (18, "repeatedly"), (900, "repeatedly")] {
        assert_refused(
            &(module.clone() + &"(core instance (instantiate 0))".repeat(copies)),
            reason,
        );
    }
}
