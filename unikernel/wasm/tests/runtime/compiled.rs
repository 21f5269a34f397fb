//! Compiled code: when it is used, what it costs, and that only its speed differs from the interpreter.

use std::sync::Arc;

use base::Prng;
use hostbox::{HOST, OTHER_HOST, empty_cache, full_cache};
use wasm::{Chunks, CodeBudget, CodeCache, Instance, Limits, Module, Restorer, Stop, Trap};

use crate::support::{begin, call, compare_with_compiled, module, send_chunks};

/// `work` has a hot loop that calls and writes, and so many rounds.
const PROGRAM: &str = r#"(module (memory 4)
    (func $mix (param i32) (result i32)
        (i32.add (i32.mul (local.get 0) (i32.const 1103515245)) (i32.const 12345)))
    (func $divide (param i32) (result i32) (i32.div_u (i32.const 1) (local.get 0)))
    (func $work (export "work") (param $rounds i32) (result i32) (local $x i32)
        (loop
            (local.set $x (call $mix (local.get $x)))
            (i32.store (i32.shr_u (local.get $x) (i32.const 15)) (local.get $x))
            (br_if 0 (local.tee $rounds (i32.sub (local.get $rounds) (i32.const 1)))))
        (local.get $x))
    (func $fail (export "fail") (param $rounds i32)
        (loop (drop (call $divide (local.tee $rounds (i32.sub (local.get $rounds) (i32.const 1)))))
            (br 0))))"#;

const ROUNDS: i32 = 1_000_000;

fn start(module: &Arc<Module>, cache: Option<&Arc<CodeCache>>) -> Instance {
    let mut instance = Instance::new(module.clone(), Limits::default()).unwrap();
    instance.use_code(cache);
    assert_eq!(instance.run(u64::MAX), Stop::Returned);
    instance
}

fn cache_with_limit(module: &Arc<Module>, bytes: usize) -> (Arc<CodeCache>, Arc<CodeBudget>) {
    let budget = Arc::new(CodeBudget::default());
    budget.set_limit(bytes);
    (Arc::new(CodeCache::new(module.clone(), &HOST, budget.clone())), budget)
}

fn digest_after_work(instance: &mut Instance) -> crypto::Digest {
    call(instance, "work", &[ROUNDS]).unwrap();
    instance.digest().unwrap()
}

#[test]
fn a_cold_program_takes_no_memory_and_a_hot_one_returns_all_of_it() {
    let module = module(PROGRAM);
    let (cache, budget) = cache_with_limit(&module, 1 << 20);
    let mut instance = start(&module, Some(&cache));
    call(&mut instance, "work", &[1_000]).unwrap();
    assert_eq!((instance.compiled_fuel(), budget.used_bytes()), (0, 0));

    let tables = instance.table_bytes();
    call(&mut instance, "work", &[ROUNDS]).unwrap();
    assert!(instance.compiled_fuel() > instance.fuel_used() / 4 * 3);
    assert_eq!(instance.table_bytes(), tables, "the program is not charged for its sandbox");
    let with_sandbox = budget.used_bytes();
    instance.use_code(None);
    assert!((1..with_sandbox).contains(&budget.used_bytes()));
    drop(cache);
    assert_eq!((budget.used_bytes(), budget.refusals()), (0, 0));
}

#[test]
fn under_emulation_a_program_with_many_warm_functions_waits_longer_than_one_with_a_hot_one() {
    let fuel_before_code = |functions: usize| {
        let function = "(func (local i32) (loop (br_if 0 (i32.lt_u \
            (local.tee 0 (i32.add (local.get 0) (i32.const 1))) (i32.const 500)))))";
        let calls: String = (0..functions).map(|index| format!("(call {index})")).collect();
        let module = module(&format!(
            r#"(module (memory 1) {} (func (export "work") (loop {calls} (br 0))))"#,
            function.repeat(functions)
        ));
        let mut instance = start(&module, Some(&Arc::new(empty_cache(&module, &OTHER_HOST))));
        begin(&mut instance, "work", &[]);
        while instance.compiled_fuel() == 0 && instance.fuel_used() < 100_000_000 {
            assert_eq!(instance.run(100_000), Stop::OutOfFuel);
        }
        instance.fuel_used()
    };
    assert!(fuel_before_code(1) < 4_000_000);
    assert!((15_000_000..50_000_000).contains(&fuel_before_code(20)));
}

#[test]
fn no_budget_is_exceeded_and_none_changes_the_result() {
    let module = module(PROGRAM);
    let expected = digest_after_work(&mut start(&module, None));
    for kib in [0, 4, 12, 24, 40, 64, 128] {
        let (cache, budget) = cache_with_limit(&module, kib << 10);
        let mut instance = start(&module, Some(&cache));
        begin(&mut instance, "work", &[ROUNDS]);
        while instance.run(5_000) == Stop::OutOfFuel {
            assert!(budget.used_bytes() <= kib << 10);
        }
        assert_eq!(instance.digest().unwrap(), expected);
        assert_eq!((instance.compiled_fuel() > 0, budget.refusals() > 0), (kib == 128, kib < 128));
    }
}

#[test]
fn code_may_be_dropped_at_any_time() {
    let module = module(PROGRAM);
    let (mut instance, mut prng) = (start(&module, None), Prng::new(1));
    begin(&mut instance, "work", &[ROUNDS]);
    while instance.run(prng.between(1, 200_000)) == Stop::OutOfFuel {
        instance.use_code(prng.chance(3, 4).then(|| full_cache(&module, &HOST)).as_ref());
    }
    assert!(instance.compiled_fuel() > instance.fuel_used() / 2);
    assert_eq!(instance.digest().unwrap(), digest_after_work(&mut start(&module, None)));
}

#[test]
fn threads_run_what_others_are_compiling() {
    const FUNCTIONS: usize = 60;
    let filler =
        "(local.set 0 (i32.xor (i32.rotl (local.get 0) (i32.const 7)) (i32.const 99)))".repeat(150);
    let functions =
        format!("(func (param i32) (result i32) {filler} (local.get 0))").repeat(FUNCTIONS);
    let calls: String = (0..FUNCTIONS).map(|index| format!("(call {index})")).collect();
    let module = module(&format!(
        r#"(module {functions} (func (export "work") (param i32) (result i32) (local i32)
            (loop (local.get 1) {calls} (local.set 1)
                (br_if 0 (local.tee 0 (i32.sub (local.get 0) (i32.const 1000)))))
            (local.get 1)))"#
    ));
    let expected = digest_after_work(&mut start(&module, None));
    let cache = Arc::new(empty_cache(&module, &HOST));
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let mut instance = start(&module, Some(&cache));
                assert_eq!(digest_after_work(&mut instance), expected);
            });
        }
    });
    let mut latecomer = start(&module, Some(&cache));
    assert_eq!(digest_after_work(&mut latecomer), expected);
    assert!(latecomer.compiled_fuel() > latecomer.fuel_used() / 10 * 9);
}

#[test]
fn a_migration_sees_every_write_of_compiled_code() {
    let module = module(PROGRAM);
    let mut instance = start(&module, Some(&full_cache(&module, &HOST)));
    let mut restorer = Restorer::new(module.clone(), Limits::default()).unwrap();
    begin(&mut instance, "work", &[ROUNDS]);
    for which in [Chunks::All].into_iter().chain([Chunks::Changed; 20]) {
        assert_eq!(instance.run(20_000), Stop::OutOfFuel);
        assert!(!send_chunks(&mut instance, which, &mut restorer).is_empty());
    }
    assert!(instance.compiled_fuel() > instance.fuel_used() / 2);
    let mut copy = restorer.finish(&instance.save_state().unwrap()).unwrap();
    assert_eq!(copy.run(u64::MAX), Stop::Returned);
    assert_eq!(copy.digest().unwrap(), digest_after_work(&mut start(&module, None)));
}

#[test]
fn the_stack_trace_of_a_trap_has_its_names() {
    let module = module(PROGRAM);
    let mut instance = start(&module, Some(&full_cache(&module, &HOST)));
    assert_eq!(call(&mut instance, "fail", &[10_000]), Err(Trap::DivisionByZero));
    assert!(instance.compiled_fuel() > instance.fuel_used() / 10 * 9);
    assert!(instance.stack_trace().map(|it| it.name.unwrap()).eq(["divide", "fail"]));
}

#[test]
fn recursion_ends_at_the_same_call() {
    let module = module(
        r#"(module (table funcref (elem $f)) (func $f (export "f") (param i32) (result i32) (local i64 f64)
            (if (i32.eqz (local.get 0)) (then (return (i32.const 0))))
            (i32.add (local.get 0) (if (result i32) (i32.and (local.get 0) (i32.const 1))
                (then (call $f (i32.sub (local.get 0) (i32.const 1))))
                (else (call_indirect (param i32) (result i32) (i32.sub (local.get 0) (i32.const 1))
                    (i32.const 0)))))))"#,
    );
    let defaults = Limits::default();
    let by_depth =
        [1, 2, 13, 435, 436, 437, 2_000].map(|call_depth| Limits { call_depth, ..defaults });
    let by_slots = [128, 4_096, 50_000].map(|stack_bytes| Limits { stack_bytes, ..defaults });
    for (limits, seed) in by_depth.into_iter().chain(by_slots).zip(0..) {
        for depth in [limits.call_depth as i32 - 1, limits.call_depth as i32, 1_000] {
            compare_with_compiled(&module, limits, &[depth], seed);
        }
    }
}

#[test]
fn bulk_operations_of_any_length_and_overlap_are_the_same() {
    let module = module(
        r#"(module (memory 1) (data (i32.const 4096) "initial data")
            (func (export "f") (param $x i32) (local $n i32) (local $at i32) (local $length i32)
                (loop
                    (local.set $x (i32.add (i32.mul (local.get $x) (i32.const 1103515245)) (i32.const 12345)))
                    (local.set $at (i32.add (i32.shr_u (local.get $x) (i32.const 19)) (i32.const 32)))
                    (local.set $length (i32.shr_u (i32.and (local.get $x) (i32.const 0xffff))
                        (i32.add (i32.rem_u (local.get $n) (i32.const 11)) (i32.const 4))))
                    (memory.copy (local.get $at)
                        (i32.add (local.get $at) (i32.sub (i32.rem_u (local.get $x) (i32.const 63))
                            (i32.const 31)))
                        (local.get $length))
                    (memory.fill (i32.add (local.get $at) (i32.const 5)) (local.get $x)
                        (i32.rem_u (local.get $x) (i32.const 37)))
                    (br_if 0 (i32.lt_u (local.tee $n (i32.add (local.get $n) (i32.const 1)))
                        (i32.const 2000))))
                (memory.fill (i32.const 65536) (i32.const 1) (i32.const 0))
                (memory.fill (i32.const 65537) (i32.const 1) (i32.const 0))))"#,
    );
    for seed in 0..4 {
        let (stop, share) = compare_with_compiled(&module, Limits::default(), &[seed as i32], seed);
        assert!(stop == Stop::Trap(Trap::MemoryOutOfBounds) && share > 0.3, "{stop:?}, {share}");
    }
}

#[test]
fn calls_through_the_largest_table_stay_compiled_wherever_that_is() {
    let program = |table| {
        module(&format!(
            r#"(module (table funcref (elem $skip)) (table funcref (elem $next $next))
            (func $skip (param i32) (result i32) (i32.add (local.get 0) (i32.const 2)))
            (func $next (param i32) (result i32) (i32.add (local.get 0) (i32.const 1)))
            (func (export "f") (param i32)
                (loop
                    (local.set 0 (call_indirect {table} (param i32) (result i32)
                        (local.get 0) (i32.const 0)))
                    (br_if 0 (i32.lt_u (local.get 0) (i32.const 100000))))))"#
        ))
    };
    let [small, large] =
        [0, 1].map(|table| compare_with_compiled(&program(table), Limits::default(), &[0], 0));
    assert!(large.1 > 0.9 && large.1 > small.1, "{large:?}, {small:?}");
}

#[test]
fn tables_and_memories_grow_under_compiled_code() {
    let module = module(
        r#"(module (memory 1) (table 1 funcref) (elem declare func $next)
            (type $t (func (param i32) (result i32)))
            (func $next (type $t) (i32.add (local.get 0) (i32.const 1)))
            (func (export "f") (param $n i32)
                (loop
                    (drop (table.grow (ref.func $next) (i32.const 100)))
                    (drop (memory.grow (i32.const 1)))
                    (i32.store (i32.sub (i32.shl (memory.size) (i32.const 16)) (i32.const 4)) (local.get $n))
                    (local.set $n (call_indirect (type $t) (local.get $n)
                        (i32.sub (table.size) (i32.const 1))))
                    (br_if 0 (i32.lt_u (local.get $n) (i32.const 50))))
                (drop (call_indirect (type $t) (i32.const 0) (table.size)))))"#,
    );
    let (stop, _) = compare_with_compiled(&module, Limits::default(), &[0], 1);
    assert_eq!(stop, Stop::Trap(Trap::UndefinedElement));
}
