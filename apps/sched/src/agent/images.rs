//! The images on one node: fetches those that it needs, and deletes those that were collected.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use base::limits::{SCHED_FETCHES_MAX, SCHED_IMAGE_GRACE_MS};
use base::{Duration, Instant, Prng};
use crypto::Digest;

use super::back_off;
use crate::output::Outbox;
use crate::state::{Holding, State};
use crate::{NodeKey, Output};

const GRACE: Duration = Duration::from_millis(SCHED_IMAGE_GRACE_MS);
const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// After so many failures, the node declines to keep a copy, so that another one is asked.
const ATTEMPTS_MAX: u32 = 3;

#[derive(Clone, Copy, Debug)]
enum Local {
    Missing { failures: u32, retry_at: Instant },
    Fetching { failures: u32 },
    Stored { unlisted_since: Option<Instant> },
}

#[derive(Debug, Default)]
pub(super) struct Images(BTreeMap<Digest, Local>);

impl Images {
    pub(super) fn is_stored(&self, digest: &Digest) -> bool {
        matches!(self.0.get(digest), Some(Local::Stored { .. }))
    }

    pub(super) fn handle_image(
        &mut self,
        digest: Digest,
        is_stored: bool,
        prng: &mut Prng,
        now: Instant,
    ) {
        let local = match self.0.get(&digest) {
            _ if is_stored => Local::Stored { unlisted_since: None },
            Some(Local::Fetching { failures }) => {
                let failures = failures.saturating_add(1);
                Local::Missing {
                    failures,
                    retry_at: now + back_off(failures, RETRY_MIN, RETRY_MAX, prng),
                }
            }
            _ => Local::Missing { failures: 0, retry_at: now },
        };
        self.0.insert(digest, local);
    }

    /// Returns the images about which the state is wrong, and whether the node holds each. Called only
    /// during a session: before, the state may be as old as a snapshot, and lack images that are in use.
    pub(super) fn advance(
        &mut self,
        state: &State,
        id: NodeKey,
        needed: &[Digest],
        prng: &mut Prng,
        outbox: &mut Outbox,
        now: Instant,
    ) -> Vec<(Digest, bool)> {
        let holding = |digest: &Digest| state.images().get(digest)?.holders.get(&id).copied();
        let is_wanted = |digest: &Digest| needed.contains(digest) || holding(digest).is_some();
        self.0.retain(|digest, local| match local {
            Local::Missing { .. } => is_wanted(digest),
            Local::Fetching { .. } => true,
            Local::Stored { unlisted_since } => keeps(state, digest, unlisted_since, outbox, now),
        });
        let mut fetches = self.0.values().filter(|it| matches!(it, Local::Fetching { .. })).count();
        let mut news = Vec::new();
        for (&digest, image) in state.images() {
            let local = self.0.get(&digest).copied();
            let local = local.unwrap_or(Local::Missing { failures: 0, retry_at: now });
            // If no other node could be asked, declining would only fill the log.
            let has_substitute = || {
                let mut nodes = state.nodes().iter();
                nodes.any(|(key, node)| node.is_live && !image.holders.contains_key(key))
            };
            match (local, holding(&digest)) {
                (Local::Stored { .. }, Some(Holding::Held)) => {}
                (Local::Stored { .. }, _) => news.push((digest, true)),
                (_, Some(Holding::Held)) => news.push((digest, false)),
                (Local::Missing { failures: ATTEMPTS_MAX.., .. }, Some(Holding::Requested))
                    if has_substitute() =>
                {
                    news.push((digest, false));
                }
                _ => {}
            }
            if let Local::Missing { failures, retry_at } = local
                && is_wanted(&digest)
                && fetches < SCHED_FETCHES_MAX
                && outbox.is_due(retry_at, now)
            {
                let sources: Vec<NodeKey> =
                    state.sources(image).filter(|node| *node != id).collect();
                if !sources.is_empty() {
                    let from = sources[prng.below(sources.len() as u64) as usize];
                    fetches += 1;
                    self.0.insert(digest, Local::Fetching { failures });
                    outbox.counters.fetches += 1;
                    outbox.push(Output::FetchImage { digest, size_bytes: image.size_bytes, from });
                }
            }
        }
        news
    }
}

/// Deletes a copy that has not been in the catalogue for a while, and returns whether it is still there.
fn keeps(
    state: &State,
    digest: &Digest,
    unlisted_since: &mut Option<Instant>,
    outbox: &mut Outbox,
    now: Instant,
) -> bool {
    if state.images().contains_key(digest) {
        *unlisted_since = None;
    } else if outbox.is_due(*unlisted_since.get_or_insert(now) + GRACE, now) {
        outbox.push(Output::DeleteImage { digest: *digest });
        return false;
    }
    true
}
