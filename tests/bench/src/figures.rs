//! Collects the results of a benchmark and prints them.

use anyhow::Result;
use serde_json::{Map, Value};

/// Results in the order in which they were measured.
#[derive(Debug, Default)]
pub struct Figures {
    conditions: Vec<(String, String)>,
    figures: Vec<Figure>,
    comparisons: Vec<Comparison>,
    is_incomplete: bool,
}

/// A measured value.
#[derive(Debug)]
pub struct Figure {
    name: String,
    value: f64,
    unit: &'static str,
    target: Option<Target>,
}

impl Figure {
    /// Sets or clears its target.
    pub fn target(&mut self, target: Option<Target>) {
        self.target = target;
    }

    /// Marks it as missed if it is above this.
    pub fn at_most(&mut self, limit: f64) {
        self.target = Some(Target::AtMost(limit));
    }

    /// Marks it as missed if it is below this.
    pub fn at_least(&mut self, limit: f64) {
        self.target = Some(Target::AtLeast(limit));
    }
}

/// A figure of this image and of another one.
#[derive(Debug)]
pub struct Comparison {
    /// Its name, which ends with the unit.
    pub name: &'static str,
    /// Its unit.
    pub unit: &'static str,
    /// Its value in each round, for this image and for the other.
    pub samples: [Vec<f64>; 2],
}

impl Comparison {
    /// The medians of both images; then the median, the minimum and the maximum of the rounds' ratios.
    fn summary(&self) -> [f64; 5] {
        let [own, other] = &self.samples;
        let ratios: Vec<_> = own.iter().zip(other).map(|(own, other)| own / other).collect();
        let [ratio, least, most] = [50.0, 0.0, 100.0].map(|it| percentile(&ratios, it));
        [percentile(own, 50.0), percentile(other, 50.0), ratio, least, most].map(round)
    }
}

/// The target of a figure.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    /// At most this.
    AtMost(f64),
    /// At least this.
    AtLeast(f64),
}

impl Target {
    fn holds(self, value: f64) -> bool {
        match self {
            Target::AtMost(target) => value <= target,
            Target::AtLeast(target) => value >= target,
        }
    }

    fn to_text(self) -> String {
        match self {
            Target::AtMost(target) => format!("<= {target}"),
            Target::AtLeast(target) => format!(">= {target}"),
        }
    }
}

impl Figures {
    /// Adds a test condition.
    pub fn condition(&mut self, name: &str, value: impl ToString) {
        self.conditions.push((name.into(), value.to_string()));
    }

    /// Notes that a part of the benchmark has failed, so that its figures are missing.
    pub fn fail(&mut self, part: &str, error: &anyhow::Error) {
        eprintln!("the part '{part}' has failed: {error:#}");
        self.condition(&format!("{part}_failed"), format!("{error:#}"));
        self.is_incomplete = true;
    }

    /// Whether a part has failed.
    pub fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// Adds a figure. Its name is stable and ends with the unit.
    pub fn add(&mut self, name: &str, value: f64, unit: &'static str) -> &mut Figure {
        eprintln!("{name}: {} {unit}", round(value));
        self.figures.push_mut(Figure { name: name.into(), value, unit, target: None })
    }

    /// Adds a comparison, which must have at least one round.
    pub fn compare(&mut self, comparison: Comparison) {
        let [own, other, ..] = comparison.summary();
        eprintln!("{}: {own} against {other} {}", comparison.name, comparison.unit);
        self.comparisons.push(comparison);
    }

    /// Adds figures from another program's output, under the same names.
    ///
    /// # Errors
    /// If one is missing.
    pub fn add_printed(
        &mut self,
        printed: &Value,
        wanted: &[(&str, &'static str, Option<Target>)],
    ) -> Result<()> {
        for (name, unit, target) in wanted {
            self.add(name, harness::number(printed, name)?, unit).target(*target);
        }
        Ok(())
    }

    /// One flat object with the figures and then the conditions.
    pub fn to_json(&self) -> Value {
        let figure = |figure: &Figure| (figure.name.clone(), round(figure.value).into());
        let mut object: Map<String, Value> = self.figures.iter().map(figure).collect();
        for comparison in &self.comparisons {
            let suffixes = ["", "_other", "_ratio", "_ratio_min", "_ratio_max"];
            for (suffix, value) in suffixes.iter().zip(comparison.summary()) {
                object.insert(format!("{}{suffix}", comparison.name), value.into());
            }
        }
        for (name, value) in &self.conditions {
            object.insert(format!("condition_{name}"), value.as_str().into());
        }
        object.into()
    }

    /// A line for each condition, and a table.
    pub fn to_table(&self) -> String {
        let mut text = String::new();
        for (name, value) in &self.conditions {
            text += &format!("{name}: {value}\n");
        }
        if !self.comparisons.is_empty() {
            return text + &self.comparisons_to_table();
        }
        text += &format!("\n{:44} {:>12} {:8} {:>10}\n", "FIGURE", "VALUE", "UNIT", "TARGET");
        for Figure { name, value, unit, target } in &self.figures {
            let target = target.map_or_else(String::new, |target| {
                let verdict = if target.holds(*value) { "" } else { "  MISSED" };
                format!("{:>10}{verdict}", target.to_text())
            });
            text += format!("{name:44} {:>12} {unit:8} {target}", round(*value)).trim_end();
            text.push('\n');
        }
        text
    }

    fn comparisons_to_table(&self) -> String {
        let mut text =
            format!("\n{:28} {:>10} {:>10} UNIT  RATIO  RANGE      N\n", "FIGURE", "THIS", "OTHER");
        for comparison @ Comparison { name, unit, samples } in &self.comparisons {
            let ([own, other, ratio, least, most], n) = (comparison.summary(), samples[0].len());
            text += &format!(
                "{name:28} {own:>10} {other:>10} {unit:5} {ratio:5.2}  {least:.2}-{most:.2}  {n}\n"
            );
        }
        text
    }
}

/// Two decimal places are enough for all figures.
fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

/// A percentile by the nearest-rank method.
///
/// # Panics
/// If there is no sample.
pub fn percentile(samples: &[f64], percent: f64) -> f64 {
    assert!(!samples.is_empty(), "there are no samples");
    let mut samples = samples.to_vec();
    samples.sort_by(f64::total_cmp);
    let rank = (percent / 100.0 * samples.len() as f64).ceil() as usize;
    samples[rank.clamp(1, samples.len()) - 1]
}

/// The 50th [`percentile`].
pub fn median(samples: &[f64]) -> f64 {
    percentile(samples, 50.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_by_nearest_rank() {
        let samples = [5.0, 1.0, 4.0, 2.0, 3.0];
        assert_eq!(percentile(&samples, 50.0), 3.0);
        assert_eq!(percentile(&samples, 95.0), 5.0);
        assert_eq!(percentile(&samples, 0.0), 1.0);
        assert_eq!(percentile(&[7.0], 99.0), 7.0);
    }

    #[test]
    fn ratios_are_those_of_each_round() {
        let mut figures = Figures::default();
        let samples = [vec![2.0, 9.0, 4.0], vec![1.0, 3.0, 8.0]];
        figures.compare(Comparison { name: "rate", unit: "1/s", samples });
        let table = figures.to_table();
        assert!(table.ends_with(" 4          3 1/s    2.00  0.50-3.00  3\n"), "{table}");
        let json = figures.to_json();
        assert_eq!([&json["rate"], &json["rate_other"], &json["rate_ratio"]], [4.0, 3.0, 2.0]);
    }

    #[test]
    fn missed_targets_are_marked() {
        let mut figures = Figures::default();
        figures.condition("cores", 2);
        figures.add("start_s", 1.5, "s").at_most(2.0);
        figures.add("rate", 10.0, "1/s").at_least(20.0);
        let table = figures.to_table();
        assert!(table.contains("<= 2\n") && table.contains(">= 20  MISSED\n"), "{table}");
        let json = figures.to_json();
        assert_eq!(json["start_s"], 1.5);
        assert_eq!(json["condition_cores"], "2");
    }
}
