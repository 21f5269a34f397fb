//! `vm`: end-to-end tests on virtual machines, which are controlled through `scripts/cluster`.
#![forbid(unsafe_code)]

mod resources;
mod suite;

use std::process::ExitCode;

use runner::Suite;

/// `everything` is in every area, because a change in one service may break another.
const SUITE: Suite =
    Suite { areas: suite::AREAS, common: &resources::COMMON, in_every_area: "everything" };

fn main() -> ExitCode {
    hostkit::program::conclude("test", runner::run(&SUITE))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use anyhow::Result;
    use runner::Tier;

    use super::*;

    fn chosen(filters: &[&str], areas: &[&str], tier: Tier) -> Result<Vec<&'static str>> {
        let [filters, areas] =
            [filters, areas].map(|it| Vec::from_iter(it.iter().map(|&it| it.into())));
        Ok(SUITE.choose(&filters, &areas, tier)?.iter().map(|test| test.name).collect())
    }

    #[test]
    fn tests_are_chosen_by_name() {
        assert_eq!(chosen(&["mesh", "hosts-"], &[], Tier::Default).unwrap().len(), 1 + 7);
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
        assert_eq!(BTreeSet::from_iter(release).len(), SUITE.all().count());
    }

    #[test]
    fn an_area_has_its_tests_of_the_full_tier() {
        let launcher = chosen(&[], &["launcher"], Tier::Default).unwrap();
        assert!(launcher.contains(&"package") && launcher.contains(&"everything"));
        assert!(!launcher.contains(&"reproducible") && !launcher.contains(&"serves"));
        assert!(chosen(&[], &["nothing"], Tier::Default).unwrap_err().to_string().contains("etcd"));
    }
}
