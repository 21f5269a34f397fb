//! Command lines of `scripts/` that documents show: the script, its command and its options exist. What there
//! is follows from the help of each script.

use super::Finding;
use super::tree::{File, Tree};

const CLUSTER_HELP: &str = "scripts/coterie/help.txt";
const BENCH_HELP: &str = "tests/bench/src/help.txt";
const BENCH_LIST: &str = "tests/bench/src/list.txt";

pub(super) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    for file in tree.files.iter().filter(|file| file.path.ends_with(".md")) {
        for (number, line) in command_lines(file) {
            if let Some(advice) = problem(tree, line) {
                findings.push(Finding::new(&file.path, number, advice));
            }
        }
    }
}

/// What begins with `scripts/` or `coterie `, behind a prompt in a console block or in quotes.
fn command_lines(file: &File) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    for (number, line) in file.lines() {
        // Without a prompt or an option, it may be one of the strings that the ledger signs.
        let is_call = |text: &&str| {
            let is_clear = line.starts_with("$ ") || text.contains(" --");
            text.starts_with("scripts/") || text.starts_with("coterie ") && is_clear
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
    let mut words = words(line);
    // The program has the help of the script that calls it.
    if let Some(program) = words.first_mut().filter(|program| *program == "coterie") {
        *program = "scripts/cluster".into();
    }
    let (script, rest) = words.split_first()?;
    let name = script.strip_prefix("scripts/").filter(|name| name.starts_with(is_letter))?;
    let folder = format!("{}/", script.trim_end_matches('/'));
    let Some(file) = tree.file(script) else {
        let is_folder = tree.files.iter().any(|file| file.path.starts_with(&folder));
        return (!is_folder).then(|| format!("there is no {script}"));
    };
    let text = |path| tree.file(path).map_or("", |file| &file.text);
    let has_value = |at: usize| {
        at > 0
            && ["--name", "--state", "--context", "--endpoint", "--token-file"]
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
        return Some(format!("{script} has no command '{command}': see its --help"));
    };
    let unknown =
        rest.iter().find(|word| is_option(word) && *word != "--help" && !has_word(help, word))?;
    Some(format!("'{}' has no option '{unknown}'", format!("{script} {command}").trim_end()))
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
        ];
        found(&files, |tree, _, findings| super::check(tree, findings))
    }

    #[test]
    fn what_exists_is_not_found() {
        for line in [
            "scripts/cluster up --nodes 5 --net socket    # --comment",
            "scripts/cluster --name a start 1 -f",
            "scripts/cluster up --help",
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
    fn what_does_not_exist_is_found() {
        for (line, phrase) in [
            ("coterie explode --now", "no command 'explode'"),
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
