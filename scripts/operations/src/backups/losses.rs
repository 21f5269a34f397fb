//! What a cluster loses when it goes back to a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use backup::State;
use serde::Serialize;

/// So many names are shown of each kind.
const SHOWN_MAX: usize = 10;

/// The differences between the present state and that of a backup.
#[derive(Default, Serialize)]
pub(super) struct Losses {
    /// The number of keys that the backup lacks.
    deleted_keys: usize,
    /// The number of keys that have another value in the backup.
    changed_keys: usize,
    /// The number of keys that only the backup has.
    returning_keys: usize,
    /// The containers that the backup lacks.
    deleted_containers: BTreeSet<String>,
    /// The services of the mesh that the backup lacks.
    deleted_services: BTreeSet<String>,
}

impl Losses {
    pub(super) fn of(present: &State, backup: &State) -> Losses {
        let hasher = RandomState::new();
        let hashes = |state: &State| -> BTreeMap<u64, u64> {
            let items = state.store().items();
            items.map(|(key, value)| (hasher.hash_one(key), hasher.hash_one(value))).collect()
        };
        let (now, then) = (hashes(present), hashes(backup));
        let deleted_keys = now.keys().filter(|key| !then.contains_key(key)).count();
        let containers = |state: &State| {
            let all = state.schedule().containers().iter();
            BTreeSet::from_iter(
                all.filter(|(_, it)| !it.is_deleted).map(|(name, _)| name.to_string()),
            )
        };
        let services = |state: &State| {
            BTreeSet::from_iter(state.registry().services().map(|(name, _)| name.to_string()))
        };
        Losses {
            deleted_keys,
            changed_keys: now
                .iter()
                .filter(|(key, value)| then.get(key).is_some_and(|it| it != *value))
                .count(),
            returning_keys: then.len() + deleted_keys - now.len(),
            deleted_containers: &containers(present) - &containers(backup),
            deleted_services: &services(present) - &services(backup),
        }
    }

    pub(super) fn to_text(&self) -> String {
        let Losses { deleted_keys, changed_keys, returning_keys, .. } = self;
        let mut text = format!(
            "Going back to it changes the cluster:\n  keys        {deleted_keys} to delete, \
             {changed_keys} to change back, {returning_keys} to bring back\n"
        );
        for (kind, names) in
            [("containers", &self.deleted_containers), ("services", &self.deleted_services)]
        {
            let shown = Vec::from_iter(names.iter().take(SHOWN_MAX).map(String::as_str)).join(", ");
            let more = if names.len() > SHOWN_MAX { ", ..." } else { "" };
            if !names.is_empty() {
                text += &format!("  {kind:12}{} to delete: {shown}{more}\n", names.len());
            }
        }
        text + "All other containers and the mesh get the settings of the backup. The users, the secrets, \
                the certificates,\nthe audit trail and the ledger stay as they are.\n"
    }
}
