//! Reports the members whose wall clocks disagree with the majority.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use sessions::Skew;
use shell::Value;
use telemetry::Page;

use crate::reports::clock_difference;

/// A description for `raft status`; null if all clocks agree.
pub(super) fn describe(skews: &[Skew]) -> Option<Value> {
    let describe = |skew: &Skew| {
        format!("the wall clock of node {} is {}", skew.node, clock_difference(skew.ahead_ms))
    };
    let parts: Vec<String> = skews.iter().map(describe).collect();
    (!parts.is_empty()).then(|| Value::text(parts.join("; ")))
}

pub(super) fn write_metrics(page: &mut Page, skews: &[Skew]) {
    let help = "Members whose wall clocks disagree with the majority.";
    page.gauge("coterie_clocks_skewed", help, skews.len());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_have_a_fitting_unit() {
        let shown = [5_400, -119_000, 120_000, -7_200_000, 400 * 86_400_000 - 900, i64::MIN];
        let expected = [
            "5 s ahead",
            "119 s behind",
            "2 min ahead",
            "2 hours behind",
            "400 days ahead",
            "106751991167 days behind",
        ];
        assert_eq!(shown.map(clock_difference), expected);
    }
}
