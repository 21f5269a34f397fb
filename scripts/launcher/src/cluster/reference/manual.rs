//! The manual page, in the format of man(7).

use super::{Block, parse};
use crate::cluster::command_line::HELP;
use crate::{audit, program};

/// The page without the parts that come from the help.
const TEMPLATE: &str = include_str!("manual.roff");

/// The page `coterie(1)`.
pub(in crate::cluster) fn page() -> String {
    let commands = HELP.split_once("COMMAND\n").map_or(HELP, |(_, commands)| commands);
    let audit = audit::HELP.replace("Usage: scripts/audit", "coterie audit");
    TEMPLATE
        .replace("@VERSION@", &escaped(program::version()))
        .replace("@COMMANDS@\n", &render(commands))
        .replace("@AUDIT@\n", &render(&audit))
}

fn render(help: &str) -> String {
    let mut page = String::new();
    let mut starts_paragraph = false;
    for block in parse(help) {
        page += &match &block {
            Block::Heading(title) => format!(".SS {}\n", escaped(title)),
            Block::Entry(entry) => {
                format!(".TP\n\\fB{}\\fR\n{}\n", escaped(&entry.usage), escaped(&entry.text))
            }
            Block::Line("") => String::new(),
            Block::Line(line) if starts_paragraph => format!(".PP\n{}\n", escaped(line)),
            Block::Line(line) => format!("{}\n", escaped(line)),
        };
        starts_paragraph = !matches!(block, Block::Line(line) if !line.is_empty());
    }
    page
}

/// Text that roff prints as it is, so that it can be copied to a shell.
fn escaped(text: &str) -> String {
    let text = text.replace('\\', "\\e").replace('-', "\\-");
    let text = text.replace('\'', "\\(aq").replace('~', "\\(ti");
    if text.starts_with('.') { format!("\\&{text}") } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_never_a_request() {
        assert_eq!(escaped(".so 'a' \\n -b"), "\\&.so \\(aqa\\(aq \\en \\-b");
    }

    #[test]
    fn the_page_has_every_command_and_option() {
        let page = page();
        for block in parse(HELP).into_iter().chain(parse(audit::HELP)) {
            if let Block::Entry(entry) = block {
                assert!(page.contains(&format!("\\fB{}\\fR", escaped(&entry.usage))), "{entry:?}");
            }
        }
        assert!(!page.contains("Usage:") && !page.contains("@\n"), "{page}");
    }
}
