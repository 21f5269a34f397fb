//! `scripts/bench` answers quickly. The other scripts are tested with the program `coterie`.

#[path = "../../../scripts/coterie/tests/checkout/mod.rs"]
mod checkout;

use std::process::Command;

use checkout::Checkout;

const PROGRAM: &str = env!("CARGO_BIN_EXE_bench");

#[test]
fn usage_errors_need_no_build() {
    let checkout = Checkout::new("bench-usage").with_tool(PROGRAM);
    let output = checkout.run("bench", &["nothing"]);
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("unknown benchmark 'nothing'"), "{error}");
    let link = checkout.0.join("link-to-bench");
    assert!(error.contains(&format!("Try '{} --help'", link.display())), "{error}");
}

#[test]
fn the_program_and_the_script_have_the_same_help() {
    let checkout = Checkout::new("bench-same");
    let direct = Command::new(PROGRAM)
        .arg("--help")
        .env("COTERIE_TOOL", "bench")
        .env("COTERIE_SCRIPT", checkout.0.join("link-to-bench"))
        .output();
    assert_eq!(direct.unwrap().stdout, checkout.run("bench", &["--help"]).stdout);
}
