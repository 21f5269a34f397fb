//! Valid programs, compiled and interpreted in the same slices: their states are the same after each.
//!
//! The input chooses from a grammar, because few random binaries are valid. It stresses what the compiler
//! keeps track of: registers across branches and calls, pending results, faults, and the fuel.

use std::sync::Arc;

use hostbox::{HOST, OTHER_HOST, full_cache, run_twins};
use wasm::{Instance, Module, Stop, Trap, Value};

use super::wasm_module::LIMITS;
use crate::input::Input;

#[global_allocator]
static ALLOCATOR: hostbox::Allocator = hostbox::Allocator;

const SLICES_MAX: usize = 12;
const DEPTH_MAX: usize = 6;

/// Each symbol and its productions, of which the first is the shortest. `S` is a statement; `I`, `L`, `F` and
/// `D` are values of the four types; `A` is an address; `{x|y}` is a choice.
const GRAMMAR: [(&str, &[&str]); 6] = [
    (
        "S",
        &[
            "nop",
            "S S S",
            "I local.set {0|2|3|4|5|6|7|8|9|10|11}",
            "L local.set {1|12}",
            "F local.set {13|14}",
            "D local.set {15|16|17}",
            "I global.set 0",
            "A I {i32.store|i32.store8|i32.store16} offset={0|4094|16}",
            "A L {i64.store|i64.store32}",
            "A {i64.const 7|i64.const 0xffffffff} i64.store",
            "A F f32.store",
            "A D f64.store",
            "A A I i32.const {31|255|8191} i32.and {memory.copy|memory.fill}",
            "loop S S I br_if 0 end",
            "loop S local.get 3 i32.const 1 i32.add local.tee 3 i32.const 7 i32.and br_if 0 end",
            "block S I br_if 0 S end",
            "I if S else S end",
            "loop block block I br_table 0 1 2 0 end S end S end",
            "I if I return end",
            "I L call 2 local.set 12 local.set 4",
            "I {memory.grow|i32x4.splat} drop",
        ],
    ),
    (
        "A",
        &[
            "i32.const {8|4092}",
            "I i32.const 0x3fff i32.and",
            "L i64.const 0x100003fff i64.and i32.wrap_i64",
        ],
    ),
    (
        "I",
        &[
            "local.get {0|2|3|4|5|6|7|8|9|10|11}",
            "i32.const {0|1|-1|33|0x80000000|40000}",
            "I I i32.{add|sub|mul|and|or|xor|shl|shr_s|shr_u|rotl|rotr|eq|lt_s|ge_u}",
            "I I i32.const 1 i32.or i32.{div_s|div_u|rem_s|rem_u}",
            "I i32.{clz|ctz|popcnt|eqz|extend8_s|extend16_s}",
            "I local.tee {2|3|4}",
            "I I I select",
            "A i32.{load|load8_s|load8_u|load16_s|load16_u}",
            "L L i64.{ne|gt_u|le_s}",
            "F F f32.{eq|ne|lt|ge}",
            "D D f64.{eq|gt|le}",
            "F i32.{reinterpret_f32|trunc_sat_f32_s|trunc_sat_f32_u}",
            "D i32.{trunc_sat_f64_s|trunc_sat_f64_u}",
            "I L call {1|1|0}",
            "I L i32.const {0|1|1|1} call_indirect (type 0)",
            "block (result i32) I I br_if 0 drop S I end",
            "{global.get 0|memory.size}",
        ],
    ),
    (
        "L",
        &[
            "local.get {1|12}",
            "i64.const {0|-1|65|0x8000000000000000|0x123456789}",
            "L L i64.{add|sub|mul|and|or|xor|shl|shr_s|shr_u|rotl|rotr}",
            "L L i64.const 1 i64.or i64.{div_s|div_u|rem_s|rem_u}",
            "L i64.{clz|ctz|popcnt|extend8_s|extend32_s}",
            "I i64.{extend_i32_s|extend_i32_u}",
            "A i64.{load|load8_s|load16_s|load32_s|load32_u}",
            "D i64.{reinterpret_f64|trunc_sat_f64_s|trunc_sat_f64_u}",
        ],
    ),
    (
        "F",
        &[
            "local.get {13|14}",
            "f32.const {0|-0|1.5|inf|nan:0x1}",
            "F F f32.{add|sub|mul|div|min|max|copysign}",
            "F f32.{abs|neg|sqrt|ceil|floor|trunc|nearest}",
            "I f32.{convert_i32_s|convert_i32_u|reinterpret_i32}",
            "L f32.{convert_i64_s|convert_i64_u}",
            "D f32.demote_f64",
            "A f32.load",
        ],
    ),
    (
        "D",
        &[
            "local.get {15|16|17}",
            "f64.const {0|-0|0.1|2|inf|-nan:0x1}",
            "D D f64.{add|sub|mul|div|min|max|copysign}",
            "D f64.{abs|neg|sqrt|ceil|floor|trunc|nearest}",
            "D local.tee 15",
            "D D I select",
            "L f64.{convert_i64_s|convert_i64_u|reinterpret_i64}",
            "F f64.promote_f32",
            "A f64.load",
        ],
    ),
];

fn choose<'a>(choices: &[&'a str], input: &mut Input<'_>) -> &'a str {
    choices[usize::from(input.below(choices.len() as u8))]
}

fn expand(production: &str, depth: usize, input: &mut Input<'_>) -> String {
    let mut text = String::new();
    for (index, part) in production.split(['{', '}']).enumerate() {
        text += if index % 2 == 0 { part } else { choose(&Vec::from_iter(part.split('|')), input) };
    }
    let words =
        text.split(' ').map(|word| match GRAMMAR.iter().find(|(symbol, _)| *symbol == word) {
            Some((_, productions)) if depth < DEPTH_MAX => {
                expand(choose(productions, input), depth + 1, input)
            }
            Some((_, productions)) => expand(productions[0], depth, input),
            None => word.into(),
        });
    words.collect::<Vec<_>>().join(" ")
}

fn generate(input: &mut Input<'_>) -> Module {
    let section = choose(&["other", "go:buildid"], input);
    // With many, the operands lie around the end of the window.
    let unused = "i32 ".repeat([0, 0, 0, 232][usize::from(input.below(4))]);
    let locals = format!("(local {} i64 f32 f32 f64 f64 f64 {unused})", "i32 ".repeat(10));
    let [callee, main] = ["S I", "loop S S S br 0 end I"].map(|body| expand(body, 0, input));
    let text = format!(
        r#"(module (@custom "{section}" (before first) "") (type (func (param i32 i64) (result i32)))
        (memory 1) (data (i32.const 4090) "initial data") (global (mut i32) (i32.const 64))
        (table funcref (elem 2 1))
        (func (type 0) {locals} {main}) (func (type 0) {locals} {callee})
        (func (param i32 i64) (result i32 i64) local.get 0 local.get 1))"#
    );
    let buffer = wast::parser::ParseBuffer::new(&text).unwrap();
    let binary = wast::parser::parse::<wast::Wat<'_>>(&buffer).unwrap().encode().unwrap();
    Module::translate(&binary, &LIMITS).unwrap()
}

pub(super) fn run(bytes: &[u8]) {
    let input = &mut Input::new(bytes);
    let (flags, arguments) =
        (input.u8(), [Value::I32(input.u32() as i32), Value::I64(input.u64() as i64)]);
    let module = Arc::new(generate(input));
    let [mut compiled, mut interpreted] = [(); 2].map(|()| {
        let mut instance = Instance::new(module.clone(), LIMITS).unwrap();
        assert_eq!(instance.run(u64::MAX), Stop::Returned);
        instance
    });
    compiled.use_code(Some(&full_cache(&module, if flags % 2 == 0 { &HOST } else { &OTHER_HOST })));
    for slice in 0..SLICES_MAX as u64 {
        for instance in [&mut compiled, &mut interpreted] {
            // It is refused while the previous call goes on.
            _ = instance.call(0, &arguments);
        }
        let stop =
            run_twins(&mut compiled, &mut interpreted, 133 + (u64::from(flags) + 37) * slice);
        assert_ne!(stop, Stop::Trap(Trap::Internal));
    }
}
