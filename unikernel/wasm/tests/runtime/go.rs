//! The shorter code for Go's idioms must behave like the plain code, also for near misses of them.

use base::Prng;
use wasm::{Limits, Stop, Value};

use crate::support::{call, call_while_moving, compare_with_compiled, instance, module};

/// `S` is a local of 32 bits, `R` one of 64, `G` a global, `N` a number, `O` an offset and `A` an address.
const STATEMENTS: [&str; 15] = [
    "local.get S i32.const N i32.add local.tee S global.set G",
    "local.get S i32.const N i32.sub local.tee S global.set G local.get S i64.const N i64.store O",
    "i32.const N call 0 global.get G local.set S br_if 0",
    "global.get G local.tee S i32.const N i32.ne br_if 0",
    "A if i32.const N local.set S br 1 end",
    "A if i32.const N local.set S end br 0",
    "A i64.load O local.set R",
    "A A i64.load O i64.store O",
    "A A i64.load8_u O i64.store32 O",
    "A i64.const N i64.store O",
    "A i64.const N local.tee R i32.const N local.set S i64.store O",
    "A local.get S if i64.const N local.set R end local.set S",
    "A i64.extend_i32_u local.set R",
    "A A A select A i32.lt_u local.set S",
    "local.get R i64.const N i64.lt_s i64.extend_i32_u i32.wrap_i64 i32.eqz br_if 0",
];

const ADDRESSES: [&str; 6] = [
    "local.get S i64.extend_i32_u i64.const N i64.add i32.wrap_i64",
    "local.get R i64.const N i64.add i32.wrap_i64",
    "local.get R i32.wrap_i64",
    "i64.const N i32.wrap_i64",
    "A i64.extend_i32_u i64.const N i64.add i32.wrap_i64",
    "i64.const N A i64.load i64.add i32.wrap_i64",
];

fn expand(choices: &[&str], prng: &mut Prng) -> String {
    let words = choices[prng.below(choices.len() as u64) as usize].split(' ').map(|word| {
        let choices: &[&str] = match word {
            "S" | "G" => &["0", "0", "0", "1"],
            "R" => &["2", "3"],
            "N" => &["0", "0", "8", "8", "8", "-8", "255", "256", "4092", "32768", "4294967295"],
            "O" => &["", "", "offset=16"],
            "A" => &ADDRESSES,
            _ => return format!("{word} "),
        };
        expand(choices, prng)
    });
    words.collect()
}

#[test]
fn the_build_id_changes_only_the_fuel() {
    let mut fuel = [0, 0];
    for seed in 0..1_000 {
        let prng = &mut Prng::new(seed);
        let locals = "i64 ".repeat([2, 2, 2, 249][seed as usize % 4]);
        let body: String = (0..4)
            .map(|_| {
                format!("block {} {} end ", expand(&STATEMENTS, prng), expand(&STATEMENTS, prng))
            })
            .collect();
        let outcomes = [0, 1].map(|is_go| {
            let text = format!(
                r#"(module (@custom "{}" (before first) "") (memory 1)
                (global (mut i32) (i32.const 64)) (global (mut i32) (i32.const -8))
                (func (param i32) (result i32) local.get 0)
                (func (export "f") (param i32 i32) (result i32 i32 i64 i64) (local {locals})
                    (local.set 2 (i64.const 0x100000010)) {body}
                    local.get 0 local.get 1 local.get 2 local.get 3))"#,
                ["other", "go:buildid"][is_go]
            );
            let mut instance = instance(&text, Limits::default());
            let ending = match is_go {
                0 => call(&mut instance, "f", &[128, -4]),
                _ => call_while_moving(&mut instance, "f", &[128, -4], 1 + seed % 32),
            };
            fuel[is_go] += instance.fuel_used();
            let values: Vec<Value> =
                instance.results().chain((0..2).filter_map(|it| instance.global(it))).collect();
            (
                ending,
                values,
                instance.memory().slices(0, 65_536).unwrap().collect::<Vec<_>>().concat(),
            )
        });
        assert!(outcomes[0] == outcomes[1], "seed {seed}: {body}");
    }
    assert!(fuel[1] + 4_000 < fuel[0], "{fuel:?}");
}

/// As in Go, a loop around a table leads to each statement, and jumps go through both.
#[test]
fn the_idioms_are_the_same_when_compiled() {
    let mut returns = 0;
    for seed in 0..600 {
        let prng = &mut Prng::new(seed);
        let locals = "i64 ".repeat([2, 2, 2, 247][seed as usize % 4]);
        let mut case = |depth: u64| {
            let statements = format!("{} {}", expand(&STATEMENTS, prng), expand(&STATEMENTS, prng));
            format!(
                "end block block {statements} end end
                (if (i32.gt_s (local.tee $left (i32.sub (local.get $left) (i32.const 1))) (i32.const 0))
                    (then (local.set $case (i32.const {})) (br {})))",
                prng.below(5),
                depth + 1
            )
        };
        let cases = [2, 1, 0].map(&mut case).concat();
        let module = module(&format!(
            r#"(module (@custom "go:buildid" (before first) "") (memory 1)
            (global (mut i32) (i32.const 64)) (global (mut i32) (i32.const 4096))
            (func (param i32) (result i32) local.get 0)
            (func (export "f") (param i32 i32) (local {locals}) (local $case i32) (local $left i32)
                (local.set 2 (i64.const 0x100000010)) (local.set $left (i32.const 200))
                loop block block block (br_table 0 1 2 (local.get $case)) {cases} end))"#
        ));
        let (stop, share) = compare_with_compiled(&module, Limits::default(), &[4_096, 128], seed);
        returns += usize::from(stop == Stop::Returned && share > 0.3);
    }
    assert!(returns > 100, "only {returns} programs have run for long");
}
