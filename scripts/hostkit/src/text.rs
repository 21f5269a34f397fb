//! Tables and dates for people.

/// Lays out rows of equal length as lines with aligned columns.
pub fn align(rows: &[impl AsRef<[String]>]) -> String {
    let width =
        |column: usize| rows.iter().map(|row| row.as_ref()[column].len()).max().unwrap_or(0);
    let widths: Vec<_> = (0..rows.first().map_or(0, |row| row.as_ref().len())).map(width).collect();
    let line = |row: &[String]| {
        let cells: Vec<_> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        cells.join("  ").trim_end().to_string() + "\n"
    };
    rows.iter().map(|row| line(row.as_ref())).collect()
}

/// Formats a time as in ISO 8601, in UTC and with milliseconds.
pub fn date(since_1970_ms: u64) -> String {
    format!("{:#}", base::Timestamp { unix_ms: since_1970_ms })
}

/// Formats a time as in ISO 8601, in UTC and with whole seconds.
pub fn date_of_seconds(since_1970_s: u64) -> String {
    base::Timestamp::from_seconds(since_1970_s).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (951_868_799_999, "2000-02-29T23:59:59.999Z"),
            (1_798_016_657_123, "2026-12-23T09:04:17.123Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ] {
            assert_eq!(date(ms), text);
        }
    }
}
