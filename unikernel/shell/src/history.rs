//! The command history.

use alloc::collections::VecDeque;
use alloc::string::String;

/// Maximum number of lines in the history.
pub const HISTORY_LINES_MAX: usize = 64;

/// The latest lines, and the current position in them.
#[derive(Clone, Debug, Default)]
pub struct History {
    lines: VecDeque<String>,
    /// The position: 0 is the line being edited, 1 the latest line in the history.
    back: usize,
    /// The line being edited, while older ones are shown.
    draft: String,
}

impl History {
    /// Adds a line, unless it is blank or the same as the previous one.
    pub fn remember(&mut self, line: &str) {
        self.back = 0;
        self.draft.clear();
        let is_new = self.lines.back().is_none_or(|last| last != line);
        if line.trim().is_empty() || !is_new {
            return;
        }
        if self.lines.len() == HISTORY_LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(line.into());
    }

    /// Goes back to the previous line, if there is one. `current` is kept as the line being edited.
    pub fn older(&mut self, current: &str) -> Option<&str> {
        let index = self.lines.len().checked_sub(self.back + 1)?;
        if self.back == 0 {
            self.draft = current.into();
        }
        self.back += 1;
        self.lines.get(index).map(String::as_str)
    }

    /// Goes forward to the next line, if there is one; the last one is the line being edited.
    pub fn newer(&mut self) -> Option<&str> {
        self.back = self.back.checked_sub(1)?;
        if self.back == 0 {
            return Some(&self.draft);
        }
        self.lines.get(self.lines.len() - self.back).map(String::as_str)
    }

    /// Returns to the line being edited.
    pub fn leave(&mut self) {
        self.back = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_and_forth() {
        let mut history = History::default();
        for line in ["one", "two", "two", "  "] {
            history.remember(line);
        }
        assert_eq!(history.older("dra"), Some("two"));
        assert_eq!(history.older("two"), Some("one"));
        assert_eq!(history.older("one"), None);
        assert_eq!(history.newer(), Some("two"));
        assert_eq!(history.newer(), Some("dra"));
        assert_eq!(history.newer(), None);
    }

    #[test]
    fn at_and_above_the_limit() {
        let mut history = History::default();
        for number in 0..HISTORY_LINES_MAX + 3 {
            history.remember(&format!("line {number}"));
        }
        let mut oldest = String::new();
        while let Some(line) = history.older("") {
            oldest = line.into();
        }
        assert_eq!(oldest, "line 3");
    }
}
