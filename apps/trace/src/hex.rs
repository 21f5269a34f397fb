//! Hexadecimal numbers as W3C Trace Context defines them.

/// Parses exactly `digits` digits, at most 32. Unlike `from_str_radix`, it rejects capitals and signs.
pub(crate) fn parse(text: &[u8], digits: usize) -> Option<u128> {
    if text.len() != digits {
        return None;
    }
    text.iter().try_fold(0, |number, byte| {
        let digit = match byte {
            b'0'..=b'9' => byte - b'0',
            b'a'..=b'f' => byte - b'a' + 10,
            _ => return None,
        };
        Some(number << 4 | u128::from(digit))
    })
}
