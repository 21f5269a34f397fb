//! Which group has decided which block. A group may have certified blocks behind the end of its epoch, so a
//! certificate only counts if that end is known.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crypto::Keyring;
use ledger::{Epoch, Ledger};

/// The epochs that this node knows, in order. Some may be hidden in a gap.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    epochs: Vec<Arc<Epoch>>,
    /// The past keyring that was needed last, because validating keys is slow.
    cached: Option<Keyring>,
}

impl Lineage {
    pub(crate) fn note(&mut self, ledger: &Ledger) {
        ledger.epoch().into_iter().for_each(|epoch| self.add(epoch));
    }

    pub(crate) fn add(&mut self, epoch: &Arc<Epoch>) {
        if let Err(at) = self.epochs.binary_search_by_key(&epoch.number, |it| it.number) {
            self.epochs.insert(at, epoch.clone());
        }
    }

    /// All epochs, unless one is missing.
    pub(crate) fn all(&self) -> Option<&[Arc<Epoch>]> {
        self.epochs
            .last()
            .is_none_or(|it| it.number == self.epochs.len() as u64)
            .then_some(&self.epochs)
    }

    /// The keyring of a block that is not behind the end of the `current` epoch, if it is known.
    pub(crate) fn keyring<'a>(
        &'a mut self,
        block: u64,
        founders: &'a Keyring,
        current: &'a Keyring,
    ) -> Option<&'a Keyring> {
        let (begun, later) =
            self.epochs.split_at(self.epochs.partition_point(|it| it.after.0 < block));
        let Some(next) = later.first() else { return Some(current) };
        let Some(epoch) = begun.last() else { return (next.number == 1).then_some(founders) };
        if self.cached.as_ref().is_none_or(|it| it.epoch() != epoch.number) {
            self.cached = epoch
                .change
                .members
                .keyring(current, epoch.number)
                .map(|it| it.with_tables_up_to(0));
        }
        self.cached.as_ref().filter(|_| next.number == epoch.number + 1)
    }
}
