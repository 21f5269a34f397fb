//! The manual page and the completion for shells. Both are derived from the help, so that a command or option
//! is described in one place.

pub(crate) mod completion;
pub(super) mod manual;

/// A part of a help text.
#[derive(PartialEq, Eq, Debug)]
enum Block<'a> {
    /// The title of the entries that follow, without its colon.
    Heading(&'a str),
    /// A command or an option.
    Entry(Entry),
    /// Any other line, which may be empty.
    Line(&'a str),
}

/// A command or an option.
#[derive(PartialEq, Eq, Debug)]
struct Entry {
    /// How it is written, such as `down [--wipe]`.
    usage: String,
    /// What it does.
    text: String,
}

/// Entries are indented by two spaces, and their further lines by more.
fn parse(help: &str) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    for line in help.lines() {
        let words = line.trim_start();
        match (line.len() - words.len(), blocks.last_mut()) {
            (2, _) => {
                let (usage, text) = words.split_once("  ").unwrap_or((words, ""));
                blocks.push(Block::Entry(Entry { usage: usage.into(), text: text.trim().into() }));
            }
            (3.., Some(Block::Entry(entry))) => {
                let is_usage = entry.text.is_empty() && words.starts_with('[');
                let part = if is_usage { &mut entry.usage } else { &mut entry.text };
                *part = format!("{part} {words}").trim_start().into();
            }
            _ => blocks.push(line.strip_suffix(':').map_or(Block::Line(line), Block::Heading)),
        }
    }
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_may_have_several_lines() {
        let help =
            "Title:\n  a [--b]   one\n            two\n  c [--d]\n    [--e]\n      three\n\nEnd.";
        let entry = |usage: &str, text: &str| {
            Block::Entry(Entry { usage: usage.into(), text: text.into() })
        };
        let expected = [
            Block::Heading("Title"),
            entry("a [--b]", "one two"),
            entry("c [--d] [--e]", "three"),
            Block::Line(""),
            Block::Line("End."),
        ];
        assert_eq!(parse(help), expected);
    }
}
