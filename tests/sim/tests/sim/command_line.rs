//! The program `sim`, as people use it.

use std::process::Command;

/// Runs a line of the shell in the checkout. Returns its status, output and errors.
fn shell(line: &str) -> (i32, String, String) {
    let folder = tempfile::tempdir().unwrap();
    let output = Command::new("sh")
        .args(["-c", &format!("sim() {{ \"$SIM\" \"$@\"; }}; {line}")])
        .env("SIM", env!("CARGO_BIN_EXE_sim"))
        .env("TMP", folder.path())
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Runs a line that fails, and then the command that it prints.
fn fails_again(line: &str) {
    let failure = |(status, text, errors): (i32, String, String)| {
        assert_eq!(status, 1, "{line}: {text}{errors}");
        let lines =
            text.lines().skip_while(|it| !(it.starts_with("seed ") && it.contains(" failed")));
        let text = Vec::from_iter(lines).join("\n");
        text.split_once(" --trace").unwrap().0.to_owned()
    };
    let first = failure(shell(line));
    let (build, arguments) = first.lines().last().unwrap().split_once(" -- ").unwrap();
    assert_eq!(build.contains("--features mutants"), cfg!(feature = "mutants"));
    assert!(first.contains(shell("git rev-parse --short HEAD").1.trim()), "{first}");
    assert_eq!(failure(shell(&format!("sim {arguments} --trace"))), first);
}

#[cfg(feature = "mutants")]
#[test]
fn the_printed_command_finds_a_planted_bug_again() {
    fails_again("sim --jobs 1 --seeds 0..500 --profile partitions --bug NoTruncateOnConflict");
    fails_again(&format!(
        "sim --jobs 1 --seeds 0..500 --byzantine --bug {:?}",
        bft::Mutant::ALL[0]
    ));
}

#[test]
fn the_printed_command_repeats_a_scenario() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("it's mine.txt");
    std::fs::write(&file, "elect 1\ncrash 1\nwait until a leader\nexpect 2 is leader").unwrap();
    fails_again(&format!("sim {file:?} --seeds 5..50"));
}

#[test]
fn a_reader_may_leave() {
    for arguments in ["--seed 3 --trace", "--byzantine --seed 3 --trace", "--verbose --jobs 1"] {
        let (_, text, errors) = shell(&format!("sim {arguments} | head -n 1"));
        assert_eq!((text.lines().count(), errors.as_str()), (1, ""), "{arguments}");
    }
}

#[test]
fn traces_and_diagrams_have_messages_roles_and_faults() {
    for (arguments, wanted) in [
        (
            "docs/examples/scenarios/split-vote.txt",
            ["node 1 -x node 3: Vote", "1→2 Vote", ">heal<"],
        ),
        ("--seed 3 --profile partitions", ["node 1 -> node 2: ", " Append of term", ">partition "]),
        ("--seed 1 --byzantine", ["node 1 -> node 2: ", ">primary, view 0<", " is Byzantine"]),
    ] {
        let (status, text, errors) =
            shell(&format!("sim {arguments} --trace --diagram $TMP/a.svg && cat $TMP/a.svg"));
        assert_eq!(status, 0, "{errors}");
        for part in wanted.into_iter().chain(["class='leader'", "class='sent'", "</svg>"]) {
            assert!(text.contains(part), "{arguments}: no {part}");
        }
    }
}

#[test]
fn mistakes_are_explained() {
    for (arguments, wanted) in [
        ("nothing.txt", "cannot read nothing.txt"),
        ("Cargo.toml", "Cargo.toml: line "),
        ("--diagram a.svg", "--seed"),
        ("--seed 1 --diagram a.svg --between 2s..1s", "must end after it begins"),
        ("docs/examples/scenarios/split-vote.txt --diagram $TMP/no/a.svg", "cannot write"),
        ("docs/examples/scenarios/split-vote.txt --seeds 0..2 --trace", "only one run"),
    ] {
        let (status, _, errors) = shell(&format!("sim {arguments}"));
        assert!(status == 2 && errors.contains(wanted), "{arguments}: {errors}");
    }
}
