//! What describes a test, and which tests a command line selects.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::resources::Resource;
use crate::suite::{AREAS, World};

/// Belongs to the selection of every area, because a change in one service may break another.
const IN_EVERY_AREA: &str = "everything";

/// When a test runs. Each tier includes the ones before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// In CI: every service, failover, power loss, damaged disks and old data.
    Default,
    /// With `--full` or `--area`.
    Full,
    /// With `--release`: builds from nothing.
    Release,
}

type Run = fn(&mut World) -> Result<()>;

/// An entry of [`AREAS`].
pub struct Test {
    pub name: &'static str,
    pub tier: Tier,
    /// It fails if it takes longer.
    pub limit: Duration,
    /// Whether no other test may run beside it.
    pub is_alone: bool,
    /// Whether it has a larger size with `--release`.
    pub is_soak: bool,
    /// What it needs besides [`crate::resources::COMMON`].
    pub resources: &'static [Resource],
    pub run: Run,
}

/// The tests of one part of the product.
pub struct Area {
    pub name: &'static str,
    pub summary: &'static str,
    pub tests: &'static [Test],
}

/// A test of [`Tier::Default`].
pub const fn default(name: &'static str, limit_s: u64, run: Run) -> Test {
    let limit = Duration::from_secs(limit_s);
    Test { name, tier: Tier::Default, limit, is_alone: false, is_soak: false, resources: &[], run }
}

/// A test of [`Tier::Full`].
pub const fn full(name: &'static str, limit_s: u64, run: Run) -> Test {
    Test { tier: Tier::Full, ..default(name, limit_s, run) }
}

/// A test of [`Tier::Release`].
pub const fn release(name: &'static str, limit_s: u64, run: Run) -> Test {
    Test { tier: Tier::Release, ..default(name, limit_s, run) }
}

impl Test {
    /// Marks a test that asserts a speed, takes all processors, or uses ports or names that are not its own.
    pub const fn alone(self) -> Test {
        Test { is_alone: true, ..self }
    }

    /// Marks a test that calls [`World::soak`].
    pub const fn soak(self) -> Test {
        Test { is_soak: true, ..self }
    }

    /// Names what must be built for it, and the files whose change makes it run again.
    pub const fn uses(self, resources: &'static [Resource]) -> Test {
        Test { resources, ..self }
    }
}

/// All tests of all tiers.
pub fn all() -> impl Iterator<Item = &'static Test> {
    AREAS.iter().flat_map(|area| area.tests)
}

/// The tests that these filters select, and those of these areas. Without either, it is all tests of the
/// tier.
///
/// # Errors
/// If a filter selects nothing, or there is no such area.
pub fn choose(filters: &[String], areas: &[String], tier: Tier) -> Result<Vec<&'static Test>> {
    if filters.is_empty() && areas.is_empty() {
        return Ok(all().filter(|test| test.tier <= tier).collect());
    }
    let mut names = Vec::new();
    for filter in filters {
        let is_name = all().any(|test| test.name == filter);
        let selects = |name: &&str| if is_name { name == filter } else { name.contains(filter) };
        ensure!(all().any(|test| selects(&test.name)), "no test '{filter}'; see --list --release");
        names.extend(all().map(|test| test.name).filter(selects));
    }
    for name in areas {
        let area = AREAS.iter().find(|area| area.name == name);
        let area =
            area.with_context(|| format!("no area '{name}'; these exist:\n{}", describe_areas()))?;
        let tests = area.tests.iter().filter(|test| test.tier <= tier.max(Tier::Full));
        names.extend(tests.map(|test| test.name).chain([IN_EVERY_AREA]));
    }
    Ok(all().filter(|test| names.contains(&test.name)).collect())
}

/// A line for each area.
pub fn describe_areas() -> String {
    let lines = AREAS.iter().map(|area| format!("  {:12}{}", area.name, area.summary));
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn chosen(filters: &[&str], areas: &[&str], tier: Tier) -> Result<Vec<&'static str>> {
        let [filters, areas] =
            [filters, areas].map(|it| Vec::from_iter(it.iter().map(|&it| it.into())));
        Ok(choose(&filters, &areas, tier)?.iter().map(|test| test.name).collect())
    }

    #[test]
    fn tests_are_chosen_by_name() {
        assert_eq!(chosen(&["mesh", "hosts-"], &[], Tier::Default).unwrap().len(), 1 + 6);
        assert_eq!(chosen(&["serves"], &[], Tier::Full).unwrap(), ["serves"]);
        assert!(chosen(&["nothing"], &[], Tier::Default).is_err());
    }

    #[test]
    fn each_tier_includes_the_ones_before_it() {
        let [default, full, release] =
            [Tier::Default, Tier::Full, Tier::Release].map(|it| chosen(&[], &[], it).unwrap());
        assert!(default.contains(&"serves") && !default.contains(&"package"));
        assert!(
            full.contains(&"serves")
                && full.contains(&"package")
                && !full.contains(&"reproducible")
        );
        assert_eq!(BTreeSet::from_iter(release).len(), all().count());
    }

    #[test]
    fn an_area_has_its_tests_of_the_full_tier() {
        let launcher = chosen(&[], &["launcher"], Tier::Default).unwrap();
        assert!(launcher.contains(&"package") && launcher.contains(&IN_EVERY_AREA));
        assert!(!launcher.contains(&"reproducible") && !launcher.contains(&"serves"));
        assert!(chosen(&[], &["nothing"], Tier::Default).unwrap_err().to_string().contains("etcd"));
    }
}
