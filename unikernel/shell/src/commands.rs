//! A table of commands: matching, completion and help.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::words;

/// A command. `I` identifies it in the caller.
#[derive(Clone, Copy, Debug)]
pub struct Command<I> {
    /// Its words, such as `raft status`.
    pub path: &'static str,
    /// The ID that [`CommandTable::find`] returns.
    pub id: I,
    /// Its parameters for the help text, such as `KEY VALUE`.
    pub arguments: &'static str,
    /// A short description that starts in lower case.
    pub summary: &'static str,
}

impl<I> Command<I> {
    /// Creates a command.
    pub const fn new(
        path: &'static str,
        id: I,
        arguments: &'static str,
        summary: &'static str,
    ) -> Command<I> {
        Command { path, id, arguments, summary }
    }
}

/// A table of commands.
#[derive(Clone, Copy, Debug)]
pub struct CommandTable<I: 'static> {
    commands: &'static [Command<I>],
}

/// The result of matching a line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Match<I> {
    /// The line is blank.
    Blank,
    /// A help text was requested.
    Help(String),
    /// The line is a command.
    Command {
        /// The ID of the command.
        id: I,
        /// The arguments, without `--json`.
        arguments: Vec<Vec<u8>>,
        /// Whether JSON output was requested.
        is_json: bool,
    },
    /// The line is not a valid command; contains the error message.
    Unknown(String),
}

impl<I: Copy> CommandTable<I> {
    /// Creates a table.
    pub const fn new(commands: &'static [Command<I>]) -> CommandTable<I> {
        CommandTable { commands }
    }

    /// Matches a line.
    pub fn find(&self, line: &str) -> Match<I> {
        let mut words = match words::split(line) {
            Ok(words) => words,
            Err(error) => return Match::Unknown(error.to_string()),
        };
        if words.is_empty() {
            return Match::Blank;
        }
        if words[0] == b"help" {
            return self.help(&words[1..]);
        }
        if words.last().is_some_and(|last| matches!(last.as_slice(), b"help" | b"--help")) {
            return self.help(&words[..words.len() - 1]);
        }
        let Some(command) = self.commands.iter().find(|command| is_prefix(command.path, &words))
        else {
            return self.no_command(&words);
        };
        let mut arguments = words.split_off(command.path.split(' ').count());
        let before = arguments.len();
        arguments.retain(|word| word != b"--json");
        Match::Command { id: command.id, is_json: arguments.len() < before, arguments }
    }

    /// The usage line of the command whose ID matches.
    pub fn usage(&self, is_it: impl Fn(I) -> bool) -> String {
        let command = self.commands.iter().find(|command| is_it(command.id));
        command.map_or_else(String::new, |command| alloc::format!("usage: {}", full(command)))
    }

    /// Handles a group without a second word, and unknown words.
    fn no_command(&self, words: &[Vec<u8>]) -> Match<I> {
        let first = String::from_utf8_lossy(&words[0]).into_owned();
        let in_group = |command: &&Command<I>| command.path.split(' ').next() == Some(&first);
        let group: Vec<_> = self.commands.iter().filter(in_group).collect();
        if group.is_empty() {
            let nearest = self.nearest(&first);
            let hint =
                nearest.map_or_else(String::new, |name| alloc::format!(" Did you mean '{name}'?"));
            let first = first.escape_debug();
            return Match::Unknown(alloc::format!(
                "unknown command '{first}'.{hint} 'help' lists all commands."
            ));
        }
        if words.len() == 1 {
            return Match::Help(list(&group));
        }
        let second = String::from_utf8_lossy(&words[1]).into_owned();
        let second = second.escape_debug();
        Match::Unknown(alloc::format!(
            "unknown command '{first} {second}'. '{first} help' lists the '{first}' commands."
        ))
    }

    /// The first word of the command that is most similar to `word`, if it is similar enough.
    fn nearest(&self, word: &str) -> Option<&'static str> {
        let firsts = self.commands.iter().filter_map(|command| command.path.split(' ').next());
        let (distance, name) = firsts.map(|first| (distance(first, word), first)).min()?;
        (distance <= 2 && distance < word.len()).then_some(name)
    }

    fn help(&self, words: &[Vec<u8>]) -> Match<I> {
        if words.is_empty() {
            let all: Vec<_> = self.commands.iter().collect();
            return Match::Help(
                list(&all)
                    + "Add --json for JSON output. Tab completes, the arrow keys recall and edit lines.\n",
            );
        }
        let begins = |command: &&Command<I>| {
            let mut path = command.path.split(' ');
            words.iter().all(|word| path.next().is_some_and(|name| name.as_bytes() == word))
        };
        let meant: Vec<_> = self.commands.iter().filter(begins).collect();
        if meant.is_empty() { self.no_command(words) } else { Match::Help(list(&meant)) }
    }

    /// Completions for the last word of `line`, in the order of the table.
    pub fn complete(&self, line: &str) -> Vec<&'static str> {
        let (before, partial) = match line.rsplit_once(' ') {
            Some((before, partial)) => (before.trim(), partial),
            None => ("", line),
        };
        let index = before.split(' ').filter(|word| !word.is_empty()).count();
        let follows = |command: &&Command<I>| {
            command.path.split(' ').take(index).eq(before.split_ascii_whitespace())
        };
        let nexts = self.commands.iter().filter(follows);
        let mut words: Vec<_> =
            nexts.filter_map(|command| command.path.split(' ').nth(index)).collect();
        if index < 2 && (index == 0 || !words.is_empty()) {
            words.push("help");
        }
        words.retain(|word| word.starts_with(partial));
        words.dedup();
        words
    }
}

fn is_prefix(path: &str, words: &[Vec<u8>]) -> bool {
    let mut words = words.iter();
    path.split(' ').all(|name| words.next().is_some_and(|word| word == name.as_bytes()))
}

fn full<I>(command: &Command<I>) -> String {
    match command.arguments {
        "" => command.path.to_string(),
        arguments => alloc::format!("{} {arguments}", command.path),
    }
}

fn list<I>(commands: &[&Command<I>]) -> String {
    let names: Vec<_> = commands.iter().map(|command| full(command)).collect();
    let width = names.iter().map(|name| name.chars().count()).max().unwrap_or(0);
    let line = |(name, command): (&String, &&Command<I>)| {
        alloc::format!("  {name:width$}  {}\n", command.summary)
    };
    names.iter().zip(commands).map(line).collect()
}

/// The Levenshtein distance of two words. Only the first 32 characters of `right` count.
pub fn distance(left: &str, right: &str) -> usize {
    let right: Vec<_> = right.chars().take(32).collect();
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (above, letter) in left.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = above + 1;
        for index in 0..right.len() {
            let changed = diagonal + usize::from(right[index] != letter);
            diagonal = row[index + 1];
            row[index + 1] = changed.min(row[index] + 1).min(diagonal + 1);
        }
    }
    row[right.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    enum Id {
        Status,
        Nodes,
        Set,
        Off,
    }

    const TABLE: CommandTable<Id> = CommandTable::new(&[
        Command { path: "raft status", id: Id::Status, arguments: "", summary: "how it is" },
        Command { path: "raft nodes", id: Id::Nodes, arguments: "", summary: "who is there" },
        Command { path: "kv set", id: Id::Set, arguments: "KEY VALUE", summary: "writes" },
        Command { path: "poweroff", id: Id::Off, arguments: "", summary: "stops" },
    ]);

    fn error(line: &str) -> String {
        match TABLE.find(line) {
            Match::Unknown(text) => text,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_line_is_matched() {
        assert_eq!(TABLE.find("  "), Match::Blank);
        let json = Match::Command { id: Id::Status, arguments: Vec::new(), is_json: true };
        assert_eq!(TABLE.find(" raft  status --json"), json);
        let arguments = vec![b"a".to_vec(), b"b c".to_vec()];
        let set = Match::Command { id: Id::Set, arguments, is_json: false };
        assert_eq!(TABLE.find("kv set a 'b c'"), set);
    }

    #[test]
    fn mistakes_are_explained() {
        assert_eq!(
            error("rafd status"),
            "unknown command 'rafd'. Did you mean 'raft'? 'help' lists all commands."
        );
        assert_eq!(error("zebra"), "unknown command 'zebra'. 'help' lists all commands.");
        assert_eq!(
            error("raft stats"),
            "unknown command 'raft stats'. 'raft help' lists the 'raft' commands."
        );
        assert_eq!(error("kv set 'a"), "unclosed quote");
    }

    #[test]
    fn help_for_all_for_a_group_and_for_one() {
        let text = |line| match TABLE.find(line) {
            Match::Help(text) => text,
            other => panic!("{other:?}"),
        };
        assert_eq!(text("help").lines().count(), 5);
        assert_eq!(text("raft help"), text("help raft"));
        assert_eq!(text("raft"), "  raft status  how it is\n  raft nodes   who is there\n");
        assert_eq!(text("kv set --help"), "  kv set KEY VALUE  writes\n");
        assert_eq!(TABLE.usage(|id| id == Id::Set), "usage: kv set KEY VALUE");
    }

    #[test]
    fn completion() {
        assert_eq!(TABLE.complete(""), ["raft", "kv", "poweroff", "help"]);
        assert_eq!(TABLE.complete("r"), ["raft"]);
        assert_eq!(TABLE.complete("raft "), ["status", "nodes", "help"]);
        assert_eq!(TABLE.complete("raft  s"), ["status"]);
        assert_eq!(TABLE.complete("zebra "), [] as [&str; 0]);
        assert_eq!(TABLE.complete("kv set k"), [] as [&str; 0]);
    }
}
