//! Command lines of `coterie` and `scripts/` that documents show: the program, its command and its options
//! exist. What there is follows from the help of each program.

use super::Finding;
use super::tree::{File, Tree};

const CLUSTER_HELP: &str = "scripts/coterie/help.txt";
const BENCH_HELP: &str = "tests/bench/src/help.txt";
const BENCH_LIST: &str = "tests/bench/src/list.txt";

/// Commands that `coterie` runs in the background, and that its help leaves out.
const HIDDEN_COMMANDS: [&str; 2] = ["run-switch", "supervise-cluster"];

pub(super) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    let other_words = other_words(tree);
    for file in tree.files.iter().filter(|file| file.path.ends_with(".md")) {
        for (number, line) in command_lines(file, &other_words) {
            if let Some(advice) = problem(tree, line) {
                findings.push(Finding::new(&file.path, number, advice));
            }
        }
    }
}

/// The words that may follow `coterie ` although the help has no such command: the hidden commands, and the
/// words of the byte strings that are hashed or signed, such as `coterie batch`.
fn other_words(tree: &Tree) -> Vec<&str> {
    const LITERAL: &str = "b\"coterie ";
    let sources = tree.files.iter().filter(|file| file.is_rust() && file.text.contains(LITERAL));
    let literals = sources.flat_map(|file| file.text.split(LITERAL).skip(1));
    let signed = literals.filter_map(|literal| literal.split(|one| !is_letter(one)).next());
    signed.chain(HIDDEN_COMMANDS).collect()
}

/// What begins with `scripts/` or `coterie `, behind a prompt in a console block or in quotes.
fn command_lines<'a>(file: &'a File, other_words: &[&str]) -> Vec<(usize, &'a str)> {
    let mut found = Vec::new();
    for (number, line) in file.lines() {
        let is_call = |text: &&str| {
            let Some(rest) = text.strip_prefix("coterie ") else {
                return text.starts_with("scripts/");
            };
            // Without a prompt or an option, only a plain word is taken for a command.
            let word = rest.split(' ').next().unwrap_or_default();
            let is_plain = word.chars().all(|one| is_letter(one) || one == '-');
            line.starts_with("$ ")
                || text.contains(" --")
                || is_plain && !other_words.contains(&word)
        };
        let texts: Vec<_> = match line.strip_prefix("$ ") {
            Some(typed) => vec![typed],
            None => line.split('`').skip(1).step_by(2).collect(),
        };
        found.extend(texts.into_iter().filter(is_call).map(|text| (number, text)));
    }
    found
}

/// What does not exist of a command line, if anything.
fn problem(tree: &Tree, line: &str) -> Option<String> {
    let words = words(line);
    let (program, rest) = words.split_first()?;
    // The program has the help of the script that calls it.
    let script = if program == "coterie" { "scripts/cluster" } else { program };
    let name = script.strip_prefix("scripts/").filter(|name| name.starts_with(is_letter))?;
    let folder = format!("{}/", script.trim_end_matches('/'));
    let Some(file) = tree.file(script) else {
        let is_folder = tree.files.iter().any(|file| file.path.starts_with(&folder));
        return (!is_folder).then(|| format!("there is no {script}"));
    };
    let text = |path| tree.file(path).map_or("", |file| &file.text);
    let has_value = |at: usize| {
        at > 0
            && ["--name", "--state", "--context", "--endpoint", "--token-file", "--ca-file"]
                .contains(&rest[at - 1].as_str())
    };
    let first = rest.iter().enumerate().find(|(at, word)| !is_option(word) && !has_value(*at));
    let command = first.map(|(_, word)| word.as_str()).filter(|word| word.starts_with(is_letter));
    let help = match (name, command) {
        ("audit", _) => section(text(CLUSTER_HELP), "audit"),
        ("cluster", Some(command)) => section(text(CLUSTER_HELP), command),
        ("cluster", None) => Some(text(CLUSTER_HELP)),
        ("bench", Some(entry))
            if !text(BENCH_LIST).lines().any(|line| line.split(' ').next() == Some(entry)) =>
        {
            None
        }
        ("bench", _) => Some(text(BENCH_HELP)),
        // What another script understands is written in it.
        _ => Some(file.text.as_str()),
    };
    let command = command.unwrap_or_default();
    let Some(help) = help else {
        return Some(format!("{program} has no command '{command}': see its --help"));
    };
    let unknown =
        rest.iter().find(|word| is_option(word) && *word != "--help" && !has_word(help, word))?;
    Some(format!("'{}' has no option '{unknown}'", format!("{program} {command}").trim_end()))
}

/// The help of one command.
fn section<'a>(help: &'a str, command: &str) -> Option<&'a str> {
    help.split_once(&format!("\n== {command} ==\n"))?.1.split("\n== ").next()
}

/// The words of a command line up to a comment or another command. Of what is in quotes nothing is left.
fn words(line: &str) -> Vec<String> {
    let unquoted: String = line.split('\'').step_by(2).collect();
    let words = unquoted.split_whitespace().map(String::from);
    words.take_while(|word| !["#", "|", "&&", ";", ">"].contains(&word.as_str())).collect()
}

fn is_letter(character: char) -> bool {
    character.is_ascii_lowercase()
}

fn is_option(word: &str) -> bool {
    word.strip_prefix('-').is_some_and(|rest| rest.trim_start_matches('-').starts_with(is_letter))
}

/// Whether an option is in a text, and not only the beginning of another one.
fn has_word(text: &str, word: &str) -> bool {
    let is_inside = |one: char| one.is_ascii_alphanumeric() || one == '-';
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(is_inside) && !text[at + word.len()..].starts_with(is_inside)
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::{assert_one, found};

    const HELP: &str = "--packed\n== up ==\n--nodes --net\n== stop ==\n\n== start ==\n-f --name\n";

    fn check(document: &str) -> Vec<String> {
        let files = [
            ("docs/a.md", document),
            (super::CLUSTER_HELP, HELP),
            ("scripts/cluster", "#!/bin/sh\n"),
            ("scripts/image", "#!/bin/sh\n# --quietly says nothing\n"),
            ("scripts/peers/linux", "#!/bin/sh\n"),
            ("apps/bft/src/batch.rs", "hasher.update(b\"coterie batch\\0\");\n"),
        ];
        found(&files, |tree, _, findings| super::check(tree, findings))
    }

    #[test]
    fn what_exists_is_not_found() {
        for line in [
            "scripts/cluster up --nodes 5 --net socket    # --comment",
            "scripts/cluster --name a start 1 -f",
            "scripts/cluster up --help",
            "coterie up",
            "coterie start 1 -f",
            "scripts/cluster stop 'raft --json' | jq --raw",
            "scripts/image --quietly",
            "scripts/peers/linux",
            "scripts/",
        ] {
            assert!(check(&format!("$ {line}\n")).is_empty(), "{line}");
            assert!(check(&format!("See `{line}`.\n")).is_empty(), "{line}");
        }
    }

    #[test]
    fn what_is_no_command_needs_no_help() {
        for text in [
            "coterie batch",
            "coterie run-switch",
            "coterie COMMAND",
            "coterie 0.3.0",
            "coterie up|stop",
        ] {
            assert!(check(&format!("See `{text}`.\n")).is_empty(), "{text}");
        }
        assert_one(&check("$ coterie batch\n"), "docs/a.md:1", "no command 'batch'");
    }

    #[test]
    fn what_does_not_exist_is_found() {
        for (line, phrase) in [
            ("coterie explode --now", "no command 'explode'"),
            ("coterie explode", "coterie has no command 'explode'"),
            ("coterie bat 1", "no command 'bat'"),
            ("coterie stop -f", "'coterie stop' has no option '-f'"),
            ("scripts/cluster explode", "no command 'explode'"),
            ("scripts/cluster up --node 5", "no option '--node'"),
            ("scripts/cluster up --packed", "'scripts/cluster up' has no option '--packed'"),
            ("scripts/cluster stop 1 --nodes 5", "'scripts/cluster stop' has no option '--nodes'"),
            ("scripts/image --quiet", "no option '--quiet'"),
            ("scripts/dance", "there is no scripts/dance"),
        ] {
            assert_one(&check(&format!("a\n$ {line}\n")), "docs/a.md:2", phrase);
            assert_one(&check(&format!("See `{line}`.\n")), "docs/a.md:1", phrase);
        }
    }
}
