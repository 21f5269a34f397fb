//! Lets instances share their zones, regions and metadata, and services their policies.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::entry::Entry;
use super::usage::SHARED_OVERHEAD_BYTES;
use crate::config::TrafficPolicy;

/// So many strings are kept even if nothing uses them.
const SLACK: usize = 32;

/// A set of shared strings. It is not replicated.
#[derive(Debug, Default)]
pub(super) struct Interner {
    sorted: Vec<Arc<str>>,
    /// The number of strings after the last sweep.
    swept: usize,
    text_bytes: usize,
    default_policy: Arc<TrafficPolicy>,
}

impl Interner {
    /// Replaces the strings of the entry's service by shared ones, and frees spare capacity.
    pub(super) fn compact(&mut self, entry: &mut Entry) {
        let Some(service) = &mut entry.service else { return };
        service.shrink();
        self.intern(&mut service.policy_json);
        if service.policy == self.default_policy {
            service.policy = self.default_policy.clone();
        }
        for registered in &mut service.instances {
            let instance = &mut registered.instance;
            for name in [&mut instance.region, &mut instance.zone].into_iter().flatten() {
                self.intern(name.storage());
            }
            if let Some(lines) = instance.metadata.storage() {
                self.intern(lines);
            }
        }
        if self.sorted.len() > self.swept + self.swept / 4 + SLACK {
            self.sorted.retain(|text| Arc::strong_count(text) > 1);
            self.swept = self.sorted.len();
            self.text_bytes = self.sorted.iter().map(|text| text.len()).sum();
        }
    }

    fn intern(&mut self, text: &mut Arc<str>) {
        match self.sorted.binary_search(text) {
            Ok(index) => *text = self.sorted[index].clone(),
            Err(index) => {
                self.text_bytes += text.len();
                self.sorted.insert(index, text.clone());
            }
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.sorted.capacity() * size_of::<Arc<str>>()
            + self.sorted.len() * SHARED_OVERHEAD_BYTES
            + self.text_bytes
    }
}
