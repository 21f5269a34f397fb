//! The types of values, as clients name them.

/// The type of a key's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueType {
    /// Any bytes.
    String,
    /// Fields with values.
    Hash,
    /// Members that are ordered by their scores.
    SortedSet,
    /// A sequence of elements.
    List,
    /// Members without an order.
    Set,
}

impl ValueType {
    /// The name that `TYPE` returns.
    pub fn name(self) -> &'static str {
        match self {
            ValueType::String => "string",
            ValueType::Hash => "hash",
            ValueType::SortedSet => "zset",
            ValueType::List => "list",
            ValueType::Set => "set",
        }
    }

    /// The type with this name, in any case.
    pub fn named(name: &[u8]) -> Option<ValueType> {
        let all = [
            ValueType::String,
            ValueType::Hash,
            ValueType::SortedSet,
            ValueType::List,
            ValueType::Set,
        ];
        all.into_iter().find(|it| name.eq_ignore_ascii_case(it.name().as_bytes()))
    }
}
