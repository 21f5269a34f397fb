//! What describes a test, and which tests a command line selects.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::World;

/// Something that tests use.
#[derive(Debug)]
pub struct Resource {
    /// Commands that bring it up to date. Spaces separate their words.
    pub build: &'static [&'static str],
    /// The files that a result depends on. Outside `target/`, these are Git's patterns, such as a folder.
    pub files: &'static [&'static str],
}

/// When a test runs. Each tier includes the ones before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Tier {
    /// In CI: every service, failover, power loss, damaged disks and old data.
    Default,
    /// With `--full` or `--area`.
    Full,
    /// With `--release`: builds from nothing.
    Release,
}

type Run = fn(&mut World) -> Result<()>;

/// An entry of an [`Area`].
#[derive(Debug)]
pub struct Test {
    /// What selects it.
    pub name: &'static str,
    /// When it runs.
    pub tier: Tier,
    /// It fails if it takes longer.
    pub limit: Duration,
    /// Whether no other test may run beside it.
    pub is_alone: bool,
    /// Whether it has a larger size with `--release`.
    pub is_soak: bool,
    /// What it needs besides [`Suite::common`].
    pub resources: &'static [Resource],
    /// Its code.
    pub run: Run,
}

/// The tests of one part of the product.
#[derive(Debug)]
pub struct Area {
    /// What `--area` takes.
    pub name: &'static str,
    /// A few words for the help.
    pub summary: &'static str,
    /// Its tests of all tiers.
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
    #[must_use]
    pub const fn alone(self) -> Test {
        Test { is_alone: true, ..self }
    }

    /// Marks a test that calls [`World::soak`].
    #[must_use]
    pub const fn soak(self) -> Test {
        Test { is_soak: true, ..self }
    }

    /// Names what must be built for it, and the files whose change makes it run again.
    #[must_use]
    pub const fn uses(self, resources: &'static [Resource]) -> Test {
        Test { resources, ..self }
    }
}

/// All tests.
#[derive(Debug)]
pub struct Suite {
    /// The tests, by the part of the product.
    pub areas: &'static [Area],
    /// What every test uses, besides this program and `coterie`.
    pub common: &'static Resource,
    /// The name of a test that belongs to the selection of every area.
    pub in_every_area: &'static str,
}

impl Suite {
    /// All tests of all tiers.
    pub fn all(&self) -> impl Iterator<Item = &'static Test> + use<> {
        self.areas.iter().flat_map(|area| area.tests)
    }

    /// The tests that these filters select, and those of these areas. Without either, it is all tests of the
    /// tier.
    ///
    /// # Errors
    /// If a filter selects nothing, or there is no such area.
    pub fn choose(
        &self,
        filters: &[String],
        areas: &[String],
        tier: Tier,
    ) -> Result<Vec<&'static Test>> {
        if filters.is_empty() && areas.is_empty() {
            return Ok(self.all().filter(|test| test.tier <= tier).collect());
        }
        let mut names = Vec::new();
        for filter in filters {
            let is_name = self.all().any(|test| test.name == filter);
            let selects =
                |name: &&str| if is_name { name == filter } else { name.contains(filter) };
            ensure!(
                self.all().any(|test| selects(&test.name)),
                "no test '{filter}'; see --list --release"
            );
            names.extend(self.all().map(|test| test.name).filter(selects));
        }
        for name in areas {
            let area = self.areas.iter().find(|area| area.name == name);
            let area = area.with_context(|| {
                format!("no area '{name}'; these exist:\n{}", self.describe_areas())
            })?;
            let tests = area.tests.iter().filter(|test| test.tier <= tier.max(Tier::Full));
            names.extend(tests.map(|test| test.name).chain([self.in_every_area]));
        }
        Ok(self.all().filter(|test| names.contains(&test.name)).collect())
    }

    /// A line for each area.
    pub(crate) fn describe_areas(&self) -> String {
        let lines = self.areas.iter().map(|area| format!("  {:12}{}", area.name, area.summary));
        lines.collect::<Vec<_>>().join("\n")
    }
}
