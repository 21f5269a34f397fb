//! Writes YAML that means the same in versions 1.1 and 1.2.

use serde_json::Value;

/// Not texts, unless they are in quotes.
const KEYWORDS: [&str; 9] = ["true", "false", "yes", "no", "y", "n", "on", "off", "null"];

/// A value in block style, with a line feed at its end.
pub fn to_yaml(value: &Value) -> String {
    let indented = |value| to_yaml(value).trim_end().replace('\n', "\n  ");
    match value {
        Value::Object(fields) if is_block(value) => {
            String::from_iter(fields.iter().map(|(key, value)| {
                let gap = if is_block(value) { "\n  " } else { " " };
                format!("{}:{gap}{}\n", quoted(key), indented(value))
            }))
        }
        Value::Array(list) if is_block(value) => {
            String::from_iter(list.iter().map(|element| format!("- {}\n", indented(element))))
        }
        Value::String(text) => quoted(text) + "\n",
        _ => format!("{value}\n"),
    }
}

fn is_block(value: &Value) -> bool {
    value.get(0).is_some() || value.as_object().is_some_and(|fields| !fields.is_empty())
}

fn quoted(text: &str) -> String {
    let is_plain = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-:".contains(&byte))
        && !text.ends_with(':')
        && !KEYWORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    let escape = |letter| match letter {
        '"' | '\\' => format!("\\{letter}"),
        ..' '
        | '\x7f'..='\u{9f}'
        | '\u{2028}'
        | '\u{2029}'
        | '\u{feff}'
        | '\u{fffe}'
        | '\u{ffff}' => {
            format!("\\u{:04x}", u32::from(letter))
        }
        _ => String::from(letter),
    };
    if is_plain {
        text.into()
    } else {
        format!("\"{}\"", String::from_iter(text.chars().map(escape)))
    }
}
