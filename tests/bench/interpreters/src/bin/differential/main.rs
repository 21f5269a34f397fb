//! Compares our runtime with wasmi on random modules, and with itself in slices, through snapshots, and
//! compiled.
//!
//! Usage: differential FIRST_SEED COUNT [FILE]
//!
//! It names each seed that shows a difference on standard error, and prints the totals as JSON. FILE receives
//! the module of the last seed.

#![forbid(unsafe_code)]

mod generate;
mod ours;
mod reference;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Arc;

use base::Prng;
use wasm::{ExternType, Limits, Module, Problem, Trap, ValType, Value};

#[global_allocator]
static ALLOCATOR: hostbox::Allocator = hostbox::Allocator;

/// The visible results of a call, or its trap.
type Ending = Result<Vec<u128>, Trap>;

struct Call {
    name: String,
    arguments: Vec<Value>,
}

#[derive(Default, PartialEq)]
struct Observed {
    /// Of the instantiation, and of each call.
    endings: Vec<Ending>,
    host_calls: Vec<Vec<u128>>,
    globals: Vec<u128>,
    memory: Vec<u8>,
}

#[derive(Default)]
struct Totals {
    modules: u64,
    calls_returned: usize,
    calls_trapped: usize,
    fuel: u64,
    compiled_fuel: u64,
    snapshots: u64,
    valid_mutants: u64,
    differences: u64,
}

/// What can be compared of a value: of a reference, only whether it is null.
fn visible(value: Value) -> u128 {
    match value {
        Value::FuncRef(reference) | Value::ExternRef(reference) | Value::ExnRef(reference) => {
            (reference != 0).into()
        }
        Value::V128([low, high]) => u128::from(high) << 64 | u128::from(low),
        number => number.to_bits().into(),
    }
}

fn random_values(prng: &mut Prng, types: &[ValType]) -> Vec<Value> {
    let value = |ty: &ValType| match ty {
        ValType::FuncRef | ValType::ExternRef | ValType::ExnRef => Value::from_bits(*ty, 0),
        ValType::V128 => Value::V128([prng.next_u64(), prng.next_u64()]),
        _ => Value::from_bits(*ty, (prng.next_u64() as i64 >> prng.below(64)) as u64),
    };
    types.iter().map(value).collect()
}

/// What the call of an import with the given number returns.
fn host_results(number: usize, types: &[ValType]) -> Vec<Value> {
    random_values(&mut Prng::new(number as u64), types)
}

fn assert_same(ours: &Observed, other: &Observed, who: &str) {
    assert_eq!(ours.endings, other.endings, "results differ from {who}");
    assert_eq!(ours.host_calls, other.host_calls, "calls of imports differ from {who}");
    assert_eq!(ours.globals, other.globals, "globals differ from {who}");
    assert!(ours == other, "the memory differs from {who}");
}

fn compare_runs(binary: &[u8], has_exceptions: bool, prng: &mut Prng, totals: &mut Totals) {
    let module = Arc::new(Module::translate(binary, &Limits::default()).unwrap());
    let calls = module.exports().filter_map(|export| {
        let ExternType::Function(ty) = export.ty else { return None };
        Some(Call { name: export.name.into(), arguments: random_values(prng, ty.params) })
    });
    let calls: Vec<_> = calls.collect();
    let mut whole = ours::Run::new(&module, None);
    let mut sliced = ours::Run::new(&module, Some(prng.fork()));
    let observed = whole.observe(&calls);
    assert_same(&observed, &sliced.observe(&calls), "the run in slices");
    assert_eq!(whole.instance.digest(), sliced.instance.digest(), "slices change the state");
    let mut compiled = ours::Run::compiled(&module, prng.fork());
    assert_same(&observed, &compiled.observe(&calls), "compiled code");
    if !has_exceptions {
        assert_same(&observed, &reference::observe(binary, &module, &calls), "wasmi");
    }
    let returned = observed.endings[1..].iter().flatten().count();
    totals.calls_returned += returned;
    totals.calls_trapped += observed.endings.len() - 1 - returned;
    totals.fuel += whole.instance.fuel_used();
    totals.compiled_fuel += compiled.instance.compiled_fuel();
    totals.snapshots += sliced.snapshots;
}

/// Changes a byte, and checks that both validators agree.
fn compare_validation(binary: &[u8], prng: &mut Prng, totals: &mut Totals) {
    let mut mutant = binary.to_vec();
    let byte = &mut mutant[prng.below(binary.len() as u64) as usize];
    *byte = if prng.chance(1, 2) { prng.next_u64() as u8 } else { *byte ^ 1 << prng.below(3) };
    let ours = Module::translate(&mutant, &Limits::default()).map_err(|error| error.problem);
    let theirs = wasmi::Module::validate(&reference::engine(), &mutant);
    let needs_exceptions =
        theirs.as_ref().is_err_and(|error| error.to_string().contains("exception"));
    if !needs_exceptions && !matches!(ours, Err(Problem::TooLarge { .. })) {
        assert_eq!(ours.is_ok(), theirs.is_ok(), "validation: {ours:?}, but wasmi: {theirs:?}");
    }
    totals.valid_mutants += u64::from(ours.is_ok());
}

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().collect();
    let number = |index: usize| arguments.get(index).and_then(|text| text.parse::<u64>().ok());
    let (Some(first), Some(count)) = (number(1), number(2)) else {
        eprintln!("usage: differential FIRST_SEED COUNT [FILE]");
        return ExitCode::from(2);
    };
    let mut totals = Totals::default();
    for seed in first..first + count {
        let mut prng = Prng::new(seed);
        // wasmi has none, so such modules are only compared with themselves.
        let has_exceptions = prng.chance(1, 8);
        let binary = generate::module(&mut prng, has_exceptions);
        if let Some(file) = arguments.get(3) {
            std::fs::write(file, &binary).unwrap();
        }
        let compare = AssertUnwindSafe(|| {
            compare_runs(&binary, has_exceptions, &mut prng, &mut totals);
            compare_validation(&binary, &mut prng, &mut totals);
        });
        if catch_unwind(compare).is_err() {
            eprintln!("seed {seed} shows a difference");
            totals.differences += 1;
        }
        totals.modules += 1;
    }
    let printed = serde_json::json!({
        "modules": totals.modules,
        "calls_returned": totals.calls_returned,
        "calls_trapped": totals.calls_trapped,
        "fuel": totals.fuel,
        "compiled_percent": 100.0 * totals.compiled_fuel as f64 / totals.fuel as f64,
        "snapshots": totals.snapshots,
        "valid_mutants": totals.valid_mutants,
        "differences": totals.differences,
    });
    println!("{printed}");
    if totals.differences == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
