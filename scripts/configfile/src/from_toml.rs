//! Makes a tree of TOML.

use std::ops::Range;

use toml::de::{DeTable, DeValue};

use crate::Error;
use crate::tree::{Content, Node, check_depth};

pub(crate) fn parse(text: &str) -> Result<Node, Error> {
    let lines = Lines(text.match_indices('\n').map(|(offset, _)| offset).collect());
    let table = DeTable::parse(text)
        .map_err(|error| Error::at(lines.of(error.span().unwrap_or_default()), error.message()))?;
    lines.convert(&DeValue::Table(table.into_inner()), 1, 0)
}

/// The offsets at which lines end.
struct Lines(Vec<usize>);

impl Lines {
    fn of(&self, span: Range<usize>) -> usize {
        self.0.partition_point(|end| *end < span.start) + 1
    }

    fn convert(&self, value: &DeValue<'_>, line: usize, depth: usize) -> Result<Node, Error> {
        check_depth(depth, line)?;
        let child = |value, span| self.convert(value, self.of(span), depth + 1);
        let content = match value {
            DeValue::Boolean(flag) => Content::Bool(*flag),
            DeValue::String(text) => Content::Text(text.to_string()),
            DeValue::Integer(number) => u64::from_str_radix(number.as_str(), number.radix())
                .map_or_else(|_| Content::Other(number.to_string()), Content::Integer),
            DeValue::Float(number) => Content::Other(number.to_string()),
            DeValue::Datetime(date) => Content::Other(date.to_string()),
            DeValue::Array(list) => {
                let elements = list.iter().map(|it| child(it.get_ref(), it.span()));
                Content::List(elements.collect::<Result<_, _>>()?)
            }
            DeValue::Table(table) => {
                let mut entries = Vec::new();
                for (key, value) in table {
                    entries.push((key.get_ref().to_string(), child(value.get_ref(), key.span())?));
                }
                entries.sort_by_key(|(_, node)| node.line);
                Content::Table(entries)
            }
        };
        Ok(Node { line, content })
    }
}
