//! Reads groups and the settings of the cluster from JSON, and writes them back.

use alloc::format;

use serde_json::Value;

use super::document::{self, Object, Parsed, list, object};
use super::{Group, PlacementGroup, Settings, SpecError};
use crate::Name;

const RULE_WORDS: [&str; 3] = ["spread", "cluster", "partition"];

impl PlacementGroup {
    /// The word for users.
    pub fn as_str(self) -> &'static str {
        match self {
            PlacementGroup::Spread { .. } => RULE_WORDS[0],
            PlacementGroup::Cluster => RULE_WORDS[1],
            PlacementGroup::Partition { .. } => RULE_WORDS[2],
        }
    }
}

impl Group {
    /// Parses and validates a JSON object.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn parse(json: &[u8]) -> Parsed<Group> {
        let mut root = document::parse(
            json,
            &[
                "rule",
                "domain",
                "max_skew",
                "per_domain_max",
                "partitions",
                "hard",
                "members_min",
                "near",
                "apart",
            ],
        )?;
        let mut group = Group {
            rule: rule(&mut root)?,
            domain: root.take("domain").map(|field| field.name()).transpose()?,
            is_hard: true,
            members_min: root.number("members_min")?.unwrap_or(0),
            near: root.names("near")?,
            apart: root.names("apart")?,
        };
        root.set_flag("hard", &mut group.is_hard)?;
        group.validate()?;
        Ok(group)
    }

    /// The JSON form with all fields of its rule, which parses to the same value.
    pub fn to_json(&self) -> Value {
        let mut json = object([
            ("rule", self.rule.map(PlacementGroup::as_str).into()),
            ("domain", self.domain.as_ref().map(Name::as_str).into()),
            ("hard", self.is_hard.into()),
            ("members_min", self.members_min.into()),
            ("near", list(&self.near)),
            ("apart", list(&self.apart)),
        ]);
        match self.rule {
            Some(PlacementGroup::Spread { max_skew, per_domain_max }) => {
                json["max_skew"] = max_skew.into();
                json["per_domain_max"] = per_domain_max.into();
            }
            Some(PlacementGroup::Partition { partitions }) => {
                json["partitions"] = partitions.into()
            }
            Some(PlacementGroup::Cluster) | None => {}
        }
        json
    }
}

fn rule(root: &mut Object) -> Parsed<Option<PlacementGroup>> {
    let word = root.take("rule").map(|field| field.word(&RULE_WORDS)).transpose()?;
    let word = word.map(|place| RULE_WORDS[place]);
    let mut number = |field, rule| match root.number(field)? {
        Some(_) if word != Some(rule) => {
            Err(SpecError::new(field, &format!("needs the rule {rule}")))
        }
        number => Ok(number),
    };
    let max_skew = number("max_skew", "spread")?.unwrap_or(1);
    let per_domain_max = number("per_domain_max", "spread")?;
    Ok(match (word, number("partitions", "partition")?) {
        (None, _) => None,
        (Some("spread"), _) => Some(PlacementGroup::Spread { max_skew, per_domain_max }),
        (Some("cluster"), _) => Some(PlacementGroup::Cluster),
        (_, Some(partitions)) => Some(PlacementGroup::Partition { partitions }),
        (_, None) => return Err(SpecError::new("partitions", "is required")),
    })
}

impl Settings {
    /// Parses and validates a JSON object.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn parse(json: &[u8]) -> Parsed<Settings> {
        let known = ["cpu_percent", "bandwidth_percent", "defragment", "settle_ms"];
        let (mut root, mut settings) = (document::parse(json, &known)?, Settings::default());
        root.set("cpu_percent", &mut settings.cpu_percent)?;
        root.set("bandwidth_percent", &mut settings.bandwidth_percent)?;
        root.set_flag("defragment", &mut settings.defragments)?;
        root.set("settle_ms", &mut settings.settle_ms)?;
        settings.validate()?;
        Ok(settings)
    }

    /// The JSON form with all fields, which parses to the same value.
    pub fn to_json(&self) -> Value {
        object([
            ("cpu_percent", self.cpu_percent.into()),
            ("bandwidth_percent", self.bandwidth_percent.into()),
            ("defragment", self.defragments.into()),
            ("settle_ms", self.settle_ms.into()),
        ])
    }
}
