//! Calls from and to the embedder, its access to the memory, stack traces, and large frames.

use wasm::{
    CallError, ExternType, FuncType, Instance, InstantiateError, Limits, Stop, Trap, ValType, Value,
};

use crate::support::{begin, call, instance, migrate, module};

const ECHO: &str = r#"(module
    (import "host" "unused" (func))
    (import "host" "ask" (func $ask (param i32 i64) (result i32 f64)))
    (memory 1) (data (i32.const 4094) "ping")
    (func $inner (result i32) (call $ask (i32.const 4094) (i64.const -4)) drop i32.load)
    (func (export "outer") (result i32) (i32.add (call $inner) (i32.const 1))))"#;

fn trace(instance: &Instance) -> Vec<String> {
    instance.stack_trace().map(|frame| frame.to_string()).collect()
}

#[test]
fn a_call_of_an_import_stays_pending_across_runs_and_snapshots() {
    let mut original = instance(ECHO, Limits::default());
    begin(&mut original, "outer", &[]);
    assert_eq!(original.run(1_000), Stop::HostCall { import: 1 });
    let used = original.fuel_used();
    let mut copy = migrate(&mut original, Limits::default());
    assert_eq!((copy.run(1_000), copy.fuel_used()), (Stop::HostCall { import: 1 }, used));
    assert!(copy.arguments().eq([Value::I32(4_094), Value::I64(-4)]));
    assert_eq!(trace(&copy), ["function 1 (ask)", "function 2 (inner)", "function 3 (outer)"]);
    let pieces: Vec<_> = copy.memory().slices(4_094, 4).unwrap().collect();
    assert_eq!(pieces, [b"pi", b"ng"]);
    copy.memory_mut().write(8_190, &41_u32.to_le_bytes()).unwrap();
    copy.resume(&[Value::I32(8_190), Value::F64(0)]).unwrap();
    assert_eq!(copy.run(1_000), Stop::Returned);
    assert!(copy.results().eq([Value::I32(42)]) && copy.arguments().len() == 0);
}

#[test]
fn misuse_is_refused_and_changes_nothing() {
    let mut instance = instance(ECHO, Limits::default());
    assert_eq!(instance.resume(&[]), Err(CallError::NotPending));
    assert_eq!(instance.call(4, &[]), Err(CallError::UnknownFunction));
    assert_eq!(instance.call(3, &[Value::I32(0)]), Err(CallError::WrongValues));
    begin(&mut instance, "outer", &[]);
    assert_eq!(instance.run(0), Stop::OutOfFuel);
    assert_eq!(instance.run(1_000), Stop::HostCall { import: 1 });
    let before = instance.digest();
    assert_eq!(instance.call(3, &[]), Err(CallError::Busy));
    assert_eq!(instance.resume(&[Value::I32(0)]), Err(CallError::WrongValues));
    assert_eq!(instance.resume(&[Value::I32(0), Value::I64(0)]), Err(CallError::WrongValues));
    for address in [65_535, 65_536, u32::MAX] {
        assert_eq!(instance.memory_mut().write(address, b"ab"), Err(Trap::MemoryOutOfBounds));
        assert_eq!(instance.memory().read(address, &mut [0; 2]), Err(Trap::MemoryOutOfBounds));
    }
    assert_eq!(instance.digest(), before);
    instance.abort();
    assert_eq!((instance.run(1), instance.results().len()), (Stop::Trap(Trap::Aborted), 0));
}

#[test]
fn a_reference_to_no_function_is_refused() {
    let mut instance = instance("(module (func (param funcref)))", Limits::default());
    assert_eq!(instance.call(0, &[Value::FuncRef(2)]), Err(CallError::WrongValues));
    assert_eq!(instance.call(0, &[Value::FuncRef(1)]), Ok(()));
}

#[test]
fn imports_have_names_and_types_and_must_be_functions() {
    let echo = module(ECHO);
    let ask = echo.imports().nth(1).unwrap();
    let ty =
        FuncType { params: &[ValType::I32, ValType::I64], results: &[ValType::I32, ValType::F64] };
    assert_eq!((ask.module, ask.name, ask.ty), ("host", "ask", ExternType::Function(ty)));
    let needy = module(r#"(module (import "a" "f" (func)) (import "a" "m" (memory 1)))"#);
    assert_eq!(
        Instance::new(needy, Limits::default()).err(),
        Some(InstantiateError::UnknownImport(1))
    );
}

#[test]
fn a_trap_shows_the_active_functions_with_harmless_names() {
    let text = r#"(module (table funcref (elem $"a\1b[2J"))
        (func $"a\1b[2J" unreachable) (func (call_indirect (i32.const 0))) (func (export "run") call 1))"#;
    let mut instance = instance(text, Limits::default());
    assert_eq!(call(&mut instance, "run", &[]), Err(Trap::Unreachable));
    let expected = ["function 0 (a\\u{1b}[2J)", "function 1", "function 2 (run)"];
    assert_eq!(trace(&instance), expected);
    assert_eq!(trace(&migrate(&mut instance, Limits::default())), expected);
}

#[test]
fn instances_share_initial_data_until_they_write() {
    let shared = module(ECHO);
    let [mut first, second] =
        [0, 1].map(|_| Instance::new(shared.clone(), Limits::default()).unwrap());
    first.memory_mut().write(4_095, b"o").unwrap();
    let state = [&first, &second].map(|instance| {
        let mut word = [0; 4];
        instance.memory().read(4_094, &mut word).unwrap();
        (word, instance.memory().touched_bytes())
    });
    assert_eq!(state, [(*b"pong", 4_096), (*b"ping", 0)]);
}

/// Instructions name only the first 256 slots of a frame. The locals in use move across that border.
#[test]
fn locals_work_wherever_they_are_in_the_frame() {
    for padding in (0..16).chain(235..260).chain([1_000, 49_990]) {
        let text = format!(
            r#"(module (memory 1) (global $g (mut i32) (i32.const 0)) (table funcref (elem $swap))
            (func $swap (param i32 i32) (result i32 i32) local.get 1 local.get 0)
            (func (export "run") (param $n i32) (result i32) (local {})
                (local $sum i32) (local $i i32) (local $wide i64) (local $zero i32)
                (loop $next
                    (local.set $wide (i64.add (local.get $wide) (i64.const 0x100000001)))
                    (i32.store (local.get $i) (local.get $i))
                    (memory.copy (local.get $zero) (local.get $i) (local.get $n))
                    (call_indirect (param i32 i32) (result i32 i32)
                        (i32.load8_u (local.get $zero)) (local.get $sum) (local.get $zero))
                    (local.set $sum (i32.add))
                    (global.set $g (select (local.get $sum) (local.get $i) (local.get $i)))
                    (br_if $next (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1)))
                                           (local.get $n))))
                (local.set $zero (i32.const 7))
                (i32.add (global.get $g) (i32.wrap_i64 (i64.shr_u (local.get $wide) (i64.const 32))))))"#,
            "i32 ".repeat(padding)
        );
        let mut instance = instance(&text, Limits::default());
        // The second call finds its frame dirty.
        assert_eq!([0, 1].map(|_| call(&mut instance, "run", &[10])), [Ok(55); 2], "{padding}");
    }
}
