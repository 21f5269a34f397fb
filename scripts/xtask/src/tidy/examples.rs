//! Command lines of `scripts/` that documents show: the script, its command and its options exist. What there
//! is follows from the help of each script.

use super::Finding;
use super::tree::{File, Tree};

/// The parser of `scripts/cluster`, which must know what its help lists.
const CLUSTER_SOURCES: &str = "scripts/launcher/src/cluster/";
/// Examples in here are not meant for users.
const OWN_SOURCES: &str = "scripts/xtask/src/tidy/";

pub(super) fn check(tree: &Tree, findings: &mut Vec<Finding>) {
    check_parser(tree, findings);
    for file in tree.files.iter().filter(|file| file.path.ends_with(".md")) {
        for (number, line) in command_lines(file) {
            if let Some(advice) = trouble(tree, line) {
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
fn trouble(tree: &Tree, line: &str) -> Option<String> {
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
    let Some(help) = Help::of(tree, name) else {
        // What a script without help understands is written in it.
        let unknown = rest.iter().find(|word| is_option(word) && !has_word(&file.text, word))?;
        return Some(format!("{script} has no option '{unknown}'"));
    };
    help.trouble(script, rest)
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

/// The help of a script.
struct Help<'a> {
    file: &'a File,
    /// From the usage to the end.
    text: &'a str,
    /// The number of the first of these lines.
    line: usize,
    /// The text files beside it, one of which may list the names that a script takes.
    lists: String,
}

/// A command in a help, and everything that is said of it.
struct Entry<'a> {
    line: usize,
    names: Vec<&'a str>,
    text: String,
}

impl<'a> Help<'a> {
    /// The longest text below `scripts/` that says how the script is used.
    fn of(tree: &'a Tree, name: &str) -> Option<Help<'a>> {
        let usage = format!("Usage: scripts/{name} ");
        let sources = tree.files.iter().filter(|file| file.path.starts_with("scripts/"));
        let sources = sources.filter(|file| !file.path.starts_with(OWN_SOURCES));
        let help = sources.filter_map(|file| {
            let start = file.text.find(&usage)?;
            let text = &file.text[start..];
            let end = ["\n\";", "\nTEXT", "\nEOF"].iter().filter_map(|end| text.find(end)).min();
            let line = file.text[..start].matches('\n').count() + 1;
            Some(Help {
                file,
                text: &text[..end.unwrap_or(text.len())],
                line,
                lists: String::new(),
            })
        });
        let mut help = help.max_by_key(|help| help.text.len())?;
        let folder = help.file.path.rsplit_once('/').map_or("", |(folder, _)| folder);
        let is_list = |file: &&File| {
            file.path.rsplit_once('/').is_some_and(|(other, name)| {
                other == folder && name.ends_with(".txt") && file.path != help.file.path
            })
        };
        for list in tree.files.iter().filter(is_list) {
            help.lists += &format!("\n{}", list.text);
        }
        Some(help)
    }

    /// The commands that it lists: lines that begin with two spaces and a word. One line may have several.
    fn entries(&self) -> Vec<Entry<'a>> {
        let mut entries: Vec<Entry<'a>> = Vec::new();
        let mut is_open = false;
        for (line, number) in self.text.lines().zip(self.line..) {
            let command = line.strip_prefix("  ").filter(|rest| rest.starts_with(is_letter));
            if let Some(command) = command {
                let usage = command.split("  ").next().unwrap_or_default();
                let names = usage.split(", ").map(first_word).collect();
                entries.push(Entry { line: number, names, text: String::new() });
            }
            is_open = command.is_some() || is_open && line.starts_with(' ');
            if let Some(entry) = entries.last_mut().filter(|_| is_open) {
                entry.text.push_str(line);
                entry.text.push('\n');
            }
        }
        entries
    }

    /// Whether a word may follow that is no command: anything where no names are listed, or one that another
    /// text of the same file lists, as that of `scripts/bench --list`.
    fn is_listed(&self, word: &str) -> bool {
        let has_names = self.text.contains(" NAME ") || !self.entries().is_empty();
        let listed = format!("\n{word} ");
        !has_names || self.file.text.contains(&listed) || self.lists.contains(&listed)
    }

    /// The section on the options of a command, if there is one.
    fn section(&self, command: &str) -> &'a str {
        let start = self.text.find(&format!("\nOptions of '{command}':\n"));
        let section = start.map_or("", |start| &self.text[start + 1..]);
        section.split("\n\n").next().unwrap_or_default()
    }

    /// What does not exist of the words behind a script.
    fn trouble(&self, script: &str, words: &[String]) -> Option<String> {
        let usage = self.text.lines().next().unwrap_or_default();
        // An option that is not at the end of its brackets has a value, as in [--name NAME].
        let has_value = |word: &str| is_option(word) && usage.contains(&format!("{word} "));
        let is_command =
            |at: &usize| !is_option(&words[*at]) && (*at == 0 || !has_value(&words[*at - 1]));
        let command = (0..words.len()).find(is_command).map_or("", |at| &words[at]);

        let entries = self.entries();
        let entry = entries.iter().find(|entry| entry.names.contains(&command));
        if entry.is_none() && command.starts_with(is_letter) && !self.is_listed(command) {
            return Some(format!("{script} has no command '{command}': see its --help"));
        }
        let text = entry.map_or(self.text, |entry| &entry.text);
        let section = self.section(command);
        let exists = |word: &str| {
            ["--help", "--version"].contains(&word)
                || [usage, text, section].iter().any(|text| has_word(text, word))
        };
        let unknown = words.iter().find(|word| is_option(word) && !exists(word))?;
        Some(format!("'{}' has no option '{unknown}'", format!("{script} {command}").trim_end()))
    }
}

/// The letters at the front.
fn first_word(text: &str) -> &str {
    text.split(|character| !is_letter(character)).next().unwrap_or_default()
}

/// What the help of `scripts/cluster` lists is understood.
fn check_parser(tree: &Tree, findings: &mut Vec<Finding>) {
    let Some(help) = Help::of(tree, "cluster") else { return };
    let sources = tree.files.iter().filter(|file| file.path.starts_with(CLUSTER_SOURCES));
    let sources: Vec<_> = sources.filter(|file| file.is_rust()).collect();
    for entry in help.entries() {
        for name in entry.names {
            let quoted = format!("\"{name}\"");
            if !sources.iter().any(|file| file.text.contains(&quoted)) {
                let advice = format!("the help lists '{name}', which the parser does not know");
                findings.push(Finding::new(&help.file.path, entry.line, advice));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{assert_one, found};

    const HELP: &str = "const HELP: &str = \"\\\nDrives.\n\n\
                        Usage: scripts/cluster [--name NAME] COMMAND\n\n\
                        \x20 up [--nodes N]   boots, waits\n\
                        \x20    [--net N]\n\
                        \x20 stop I, start I [-f]  one\n\n\
                        More about --packed.\n\";\n\
                        match c { \"up\" => 1, \"stop\" => 2, \"start\" => 3 }\n";
    const SOURCE: &str = "scripts/launcher/src/cluster/command_line.rs";

    fn check(document: &str, help: &str) -> Vec<String> {
        let files = [
            ("docs/a.md", document),
            (SOURCE, help),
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
            assert!(check(&format!("$ {line}\n"), HELP).is_empty(), "{line}");
            assert!(check(&format!("See `{line}`.\n"), HELP).is_empty(), "{line}");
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
            assert_one(&check(&format!("a\n$ {line}\n"), HELP), "docs/a.md:2", phrase);
            assert_one(&check(&format!("See `{line}`.\n"), HELP), "docs/a.md:1", phrase);
        }
    }

    #[test]
    fn what_the_help_lists_is_parsed() {
        let found = check("", &HELP.replace("\"stop\"", "\"halt\""));
        assert_one(&found, &format!("{SOURCE}:8"), "'stop'");
    }
}
