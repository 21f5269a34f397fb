//! Collects the results of a benchmark and prints them.

use anyhow::Context;
use serde_json::{Map, Value};

/// Results in the order in which they were measured.
#[derive(Debug, Default)]
pub struct Figures {
    conditions: Vec<(String, String)>,
    figures: Vec<Figure>,
    is_incomplete: bool,
}

#[derive(Debug)]
struct Figure {
    name: String,
    value: f64,
    unit: &'static str,
    target: Option<Target>,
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
    pub fn add(&mut self, name: &str, value: f64, unit: &'static str, target: Option<Target>) {
        eprintln!("{name}: {} {unit}", round(value));
        self.figures.push(Figure { name: name.into(), value, unit, target });
    }

    /// Adds figures from another program's output, under the same names.
    ///
    /// # Errors
    /// If one is missing.
    pub fn add_printed(
        &mut self,
        printed: &Value,
        wanted: &[(&str, &'static str, Option<Target>)],
    ) -> anyhow::Result<()> {
        for (name, unit, target) in wanted {
            let value =
                printed[*name].as_f64().with_context(|| format!("no {name} in the output"))?;
            self.add(name, value, unit, *target);
        }
        Ok(())
    }

    /// One flat object with the figures and then the conditions.
    pub fn to_json(&self) -> Value {
        let figure = |figure: &Figure| (figure.name.clone(), round(figure.value).into());
        let mut object: Map<String, Value> = self.figures.iter().map(figure).collect();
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
}

/// Two decimal places are enough for all figures.
fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

/// A percentile by the nearest-rank method. Sorts the samples.
///
/// # Panics
/// If there is no sample.
pub fn percentile(samples: &mut [f64], percent: f64) -> f64 {
    assert!(!samples.is_empty(), "there are no samples");
    samples.sort_by(f64::total_cmp);
    let rank = (percent / 100.0 * samples.len() as f64).ceil() as usize;
    samples[rank.clamp(1, samples.len()) - 1]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_by_nearest_rank() {
        let mut samples = [5.0, 1.0, 4.0, 2.0, 3.0];
        assert_eq!(percentile(&mut samples, 50.0), 3.0);
        assert_eq!(percentile(&mut samples, 95.0), 5.0);
        assert_eq!(percentile(&mut samples, 0.0), 1.0);
        assert_eq!(percentile(&mut [7.0], 99.0), 7.0);
    }

    #[test]
    fn missed_targets_are_marked() {
        let mut figures = Figures::default();
        figures.condition("cores", 2);
        figures.add("start_s", 1.5, "s", Some(Target::AtMost(2.0)));
        figures.add("rate", 10.0, "1/s", Some(Target::AtLeast(20.0)));
        let table = figures.to_table();
        assert!(table.contains("<= 2\n") && table.contains(">= 20  MISSED\n"), "{table}");
        let json = figures.to_json();
        assert_eq!(json["start_s"], 1.5);
        assert_eq!(json["condition_cores"], "2");
    }
}
