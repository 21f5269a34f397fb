//! The scores of sorted sets. IEEE 754 defines their sums and products, so all nodes compute the same ones.

use alloc::format;
use alloc::string::String;

/// Longer texts take long to round correctly.
const SCORE_MAX_BYTES: usize = 128;

/// A score, which is never NaN, and only infinite if the text says so.
#[inline(never)]
pub fn parse_score(text: &[u8]) -> Option<f64> {
    let score: f64 =
        str::from_utf8(text).ok().filter(|it| it.len() <= SCORE_MAX_BYTES)?.parse().ok()?;
    (score.is_finite() || score.is_infinite() && !text.iter().any(u8::is_ascii_digit))
        .then_some(score)
}

/// The score of an element. One that is damaged counts as 0.
pub fn score_of(text: &[u8]) -> f64 {
    parse_score(text).unwrap_or(0.0)
}

/// The fewest digits that identify a score, with an exponent where `%.17g` has one.
pub fn format_score(score: f64) -> String {
    if score == 0.0 || score.is_infinite() || (1e-4..1e17).contains(&score.abs()) {
        return format!("{score}");
    }
    let text = format!("{score:e}");
    let (digits, exponent) = text.split_once('e').unwrap_or_default();
    let (sign, size) = exponent.strip_prefix('-').map_or(('+', exponent), |size| ('-', size));
    format!("{digits}e{sign}{size:0>2}")
}

/// A number that sorts as the score does. Both zeros have the same one.
pub fn rank_of(score: f64) -> u64 {
    let bits = (score + 0.0).to_bits();
    if score < 0.0 { !bits } else { bits | 1 << 63 }
}
