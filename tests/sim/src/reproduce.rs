//! The command that repeats a run.

use std::process::Command;

/// Says how to run this build of `sim` with these arguments, and on which commit: a seed means something else
/// after any change of the code.
pub fn advice(arguments: &[String]) -> String {
    let build = [
        (!cfg!(debug_assertions), " --release"),
        (cfg!(feature = "mutants"), " --features mutants"),
    ];
    let build: String = build.iter().filter(|it| it.0).map(|it| it.1).collect();
    let arguments = Vec::from_iter(arguments.iter().map(|word| quote(word))).join(" ");
    let commit = commit().unwrap_or_else(|| "the same sources".into());
    format!("see it again, on {commit}:\n  cargo run -p sim{build} -- {arguments} --trace")
}

fn commit() -> Option<String> {
    let output = Command::new("git")
        .args(["describe", "--always", "--exclude=*", "--dirty= with its uncommitted changes"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .ok()?;
    let name = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| format!("commit {}", name.trim()))
}

fn quote(word: &str) -> String {
    let is_plain = word.chars().all(|it| it.is_ascii_alphanumeric() || "-_./".contains(it));
    if is_plain { word.into() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
