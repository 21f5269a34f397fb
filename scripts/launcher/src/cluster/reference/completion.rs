//! Completion for shells. Their scripts only pass the command line to a hidden command, which prints a line
//! for each candidate: the word, a tab and a description, or `:files` or `:directories`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use super::{Block, Entry, parse};
use crate::cluster::command_line::{self, HELP};
use crate::cluster::{config, places};
use crate::script;

/// The hidden command. Its arguments are the words up to the cursor; the last one may be empty.
pub(crate) const COMMAND: &str = "complete-words";

/// The heading of the options that every command has.
const COMMON: &str = "Options of all commands";

/// The script for a shell, if it is supported.
pub(in crate::cluster) fn script(shell: &str) -> Option<&'static str> {
    match shell {
        "bash" => Some(include_str!("completion.bash")),
        "zsh" => Some(include_str!("completion.zsh")),
        "fish" => Some(include_str!("completion.fish")),
        _ => None,
    }
}

/// Runs the hidden command.
///
/// # Errors
/// If the candidates cannot be printed.
pub(crate) fn main(arguments: &[OsString]) -> anyhow::Result<ExitCode> {
    let words: Vec<_> = arguments.iter().map(|word| word.to_string_lossy()).collect();
    let words: Vec<_> = words.iter().map(AsRef::as_ref).collect();
    for line in complete(&Grammar::of(HELP), &words, existing) {
        writeln!(std::io::stdout(), "{line}")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The names of the clusters, or the nodes of the cluster that the command line selects.
fn existing(value: Value, typed: &Typed) -> Vec<String> {
    if let Some(Ok(state)) = typed.options.get("--state").map(std::path::absolute) {
        places::choose(state);
    }
    if value == Value::Cluster {
        return places::all().iter().flatten().map(|folder| folder.name().into()).collect();
    }
    let name = typed.options.get("--name").map_or_else(script::default_cluster, |&it| it.into());
    let description = places::find(&name).and_then(|folder| folder.load()).ok().flatten();
    description.iter().flat_map(|it| it.node_numbers()).map(|node| node.to_string()).collect()
}

/// Values that depend on the state of the host.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Value {
    Cluster,
    Node,
}

/// An option, and the placeholder of its value if it has one.
#[derive(Clone, Copy)]
struct Flag<'a> {
    name: &'a str,
    value: Option<&'a str>,
    /// The description that names its values.
    text: &'a str,
    /// Whether `text` describes only this option, and not its whole command.
    has_own_text: bool,
}

impl Entry {
    /// The placeholders and fixed words of the usage, beginning with the command, and its options.
    fn parts(&self) -> (Vec<&str>, Vec<Flag<'_>>) {
        let (mut positions, mut flags) = (Vec::new(), Vec::new());
        let has_own_text = self.usage.starts_with('-');
        let mut words = self.usage.split(' ').take_while(|word| *word != "[--").peekable();
        let bare = |word| str::trim_matches(word, ['[', ']', '.']);
        while let Some(word) = words.next() {
            if bare(word).starts_with('-') {
                let is_value = |next: &&str| !word.ends_with(']') && !next.starts_with(['[', '-']);
                let value = words.next_if(is_value).map(bare);
                let flag = |name| Flag { name, value, text: &self.text, has_own_text };
                flags.extend(bare(word).split('|').map(flag));
            } else if bare(word) != "OPTION" {
                positions.push(bare(word));
            }
        }
        (positions, flags)
    }
}

/// The entries of a help, each with its heading.
struct Grammar<'a>(Vec<(&'a str, Entry)>);

impl<'a> Grammar<'a> {
    fn of(help: &'a str) -> Grammar<'a> {
        let (mut entries, mut heading) = (Vec::new(), "");
        for block in parse(help) {
            match block {
                Block::Heading(title) => heading = title,
                Block::Entry(entry) => entries.push((heading, entry)),
                Block::Line(_) => {}
            }
        }
        Grammar(entries)
    }

    /// The forms of the commands that begin with these words.
    fn forms(&self, words: &[&str]) -> Vec<&Entry> {
        let fits = |(position, word): (&&str, &&str)| {
            fixed_words(position).is_none_or(|mut fixed| fixed.any(|fixed| fixed == *word))
        };
        let commands =
            self.0.iter().map(|(_, entry)| entry).filter(|it| !it.usage.starts_with('-'));
        commands.filter(|entry| entry.parts().0.iter().zip(words).all(fits)).collect()
    }

    /// The options after these words. Those of the command come first, because they take precedence.
    fn flags(&self, words: &[&str]) -> Vec<Flag<'_>> {
        let forms = if words.is_empty() { Vec::new() } else { self.forms(words) };
        let applies = |heading: &str| {
            let Some(command) = heading.strip_prefix("Options of ") else { return false };
            let borrows = |form: &&Entry| form.text.contains(&format!("options of {command}"));
            words.first() == Some(&command.trim_matches('\'')) || forms.iter().any(borrows)
        };
        let own = self.0.iter().filter(|(heading, _)| applies(heading));
        let common = self.0.iter().filter(|(heading, _)| *heading == COMMON);
        let listed = own.chain(common).map(|(_, entry)| entry);
        forms.iter().copied().chain(listed).flat_map(|entry| entry.parts().1).collect()
    }
}

/// The alternatives of a part of a usage such as `toml|json`, unless it is a placeholder.
fn fixed_words(part: &str) -> Option<impl Iterator<Item = &str>> {
    part.starts_with(|first: char| first.is_ascii_lowercase()).then(|| part.split('|'))
}

/// What the complete words of a command line say.
#[derive(Default)]
struct Typed<'a> {
    /// The command and its positional arguments.
    words: Vec<&'a str>,
    options: BTreeMap<&'a str, &'a str>,
    /// The option whose value comes next.
    open: Option<Flag<'a>>,
}

impl<'a> Typed<'a> {
    fn read(grammar: &'a Grammar, words: &[&'a str]) -> Typed<'a> {
        let mut typed = Typed::default();
        // Bash makes three words of `--name=a`.
        for word in words.iter().filter(|word| **word != "=") {
            if let Some(flag) = typed.open.take() {
                typed.options.insert(flag.name, word);
            } else if !word.starts_with('-') {
                typed.words.push(word);
            } else if let Some((name, value)) = word.split_once('=') {
                typed.options.insert(name, value);
            } else {
                let flag = grammar.flags(&typed.words).into_iter().find(|flag| flag.name == *word);
                typed.open = flag.filter(|flag| flag.value.is_some());
            }
        }
        typed
    }
}

/// The lines for the last of these words.
fn complete(
    grammar: &Grammar,
    words: &[&str],
    existing: impl Fn(Value, &Typed) -> Vec<String>,
) -> Vec<String> {
    // What follows `--` is for the program of a container.
    let Some((current, before)) = words.split_last().filter(|(_, before)| !before.contains(&"--"))
    else {
        return Vec::new();
    };
    let typed = Typed::read(grammar, before);
    let values = |placeholder: &str| match placeholder {
        "FILE" | "DISK-IMAGE" | "SOCKET" => vec![":files".into()],
        "DIR" => vec![":directories".into()],
        "NODE" => existing(Value::Node, &typed),
        _ => fixed_words(placeholder).into_iter().flatten().map(String::from).collect(),
    };
    let mut found = BTreeMap::new();
    let mut offer = |words: Vec<String>, text: &str| {
        for word in words {
            found.entry(word).or_insert_with(|| summary(text).to_owned());
        }
    };
    if let Some(flag) = typed.open {
        offer(values(flag.value.unwrap_or_default()), "");
        offer(named_values(flag), "");
        if flag.name == "--name" && typed.words.first() != Some(&"run") {
            offer(existing(Value::Cluster, &typed), "");
        }
    } else if current.starts_with('-') {
        for flag in grammar.flags(&typed.words) {
            offer(vec![flag.name.into()], if flag.has_own_text { flag.text } else { "" });
        }
    } else {
        for form in grammar.forms(&typed.words) {
            let next = form.parts().0.get(typed.words.len()).copied().unwrap_or_default();
            offer(values(next), if typed.words.is_empty() { &form.text } else { "" });
        }
    }
    let line = |(word, text): (String, String)| match word.starts_with(':') {
        true => Some(word),
        false => word.starts_with(current).then(|| format!("{word}\t{text}")),
    };
    found.into_iter().filter_map(line).collect()
}

/// The values of an option that has a fixed set of them: the words of its description that the parser takes.
fn named_values(flag: Flag) -> Vec<String> {
    if flag.name == "--config" {
        return config::BUILT_IN.map(|(name, _)| name.into()).into();
    }
    let accepts = |value: &str| command_line::accepts(flag.name.trim_start_matches('-'), value);
    if accepts("anything") {
        return Vec::new();
    }
    let words = flag.text.split(|one: char| !one.is_ascii_alphanumeric() && one != '_');
    let words = words.filter(|word| word.starts_with(|first: char| first.is_ascii_lowercase()));
    words.filter(|word| accepts(word)).map(String::from).collect()
}

/// The first clause of a description.
fn summary(text: &str) -> &str {
    let end = ["; ", ". ", " ("].iter().filter_map(|end| text.find(end)).min();
    &text[..end.unwrap_or(text.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(line: &str) -> Vec<String> {
        let existing = |value, typed: &Typed| match (value, typed.options.get("--name")) {
            (Value::Cluster, _) => vec!["default".into(), "other".into()],
            (Value::Node, Some(&"other")) => vec!["7".into()],
            (Value::Node, _) => vec!["1".into(), "2".into()],
        };
        complete(&Grammar::of(HELP), &line.split(' ').collect::<Vec<_>>(), existing)
    }

    fn words(line: &str) -> Vec<String> {
        lines(line).iter().map(|line| line.split('\t').next().unwrap().into()).collect()
    }

    #[test]
    fn commands_options_and_values_are_completed() {
        for (line, expected) in [
            ("sta", "start status"),
            ("--name a --state b do", "doctor down"),
            ("down --", "--help --name --state --version --wipe"),
            ("restore a --no", "--nodes"),
            ("run a --no", "--no-move --no-port"),
            ("up --net s", "socket switch"),
            ("up --net = s", "socket switch"),
            ("up --machine ", "microvm q35"),
            ("up --config b", ":files bft both"),
            ("up --disk-dir ", ":directories"),
            ("up --nodes ", ""),
            ("up --append ", ""),
            ("up --packed ", ""),
            ("get -o ", "json toml"),
            ("trace --format p", "perfetto"),
            ("completion ", "bash fish zsh"),
            ("--name o", "other"),
            ("run a --name ", ""),
            ("kill ", "1 2"),
            ("kill 1 ", ""),
            ("--name other kill ", "7"),
            ("link --name=other --delay 5 7 ", "7"),
            ("recover --from ", "1 2"),
            ("capture 1 ", ":files"),
            ("audit a --keys ", ":files"),
            ("run a -- --", ""),
            ("dance ", ""),
        ] {
            assert_eq!(words(line).join(" "), expected, "{line}");
        }
        assert_eq!(lines("dow"), ["down\tstop all machines"]);
        assert!(complete(&Grammar::of(HELP), &[], |_, _| Vec::new()).is_empty());
    }

    /// The help is the only source, so it must not name anything that does not exist.
    #[test]
    fn the_parser_knows_whatever_is_offered() {
        let error = |words: &[&str]| {
            let parsed = command_line::parse(words.iter().map(OsString::from).collect());
            parsed.err().map(|error| error.to_string()).unwrap_or_default()
        };
        let commands = words("");
        assert!(commands.len() > 30, "{commands:?}");
        // The audit has a parser of its own.
        for command in commands.iter().filter(|command| *command != "audit") {
            assert!(!error(&[command]).contains("unknown command"), "{command}");
            for option in words(&format!("{command} -")) {
                let error = error(&[command, &option]);
                let is_unknown = error.contains("invalid option") || error.contains("an option of");
                assert!(!is_unknown, "{command} {option}: {error}");
            }
        }
    }
}
