//! Pending requests that clients have signed themselves.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use base::{LiteMap, limits};
use bft::Batch;
use bytes::Bytes;
use crypto::{Digest, KEY_BYTES, Keyring, Signature, VerifyingKey};

use crate::gateway::AppendError;
use crate::machine::{Executed, Ledger};
use crate::request::{Author, Request};

/// The number that a client signs with an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Nonce {
    /// A sequence number chosen by the client, starting at 1. Each can only be used for one entry.
    Sequence(u64),
    /// The entry is refused once the ledger has so many entries with an expiry.
    Expiry(u64),
}

/// An entry signed by its client, not verified yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SignedEntry {
    /// The client's public key.
    pub client: [u8; KEY_BYTES],
    /// What keeps it from being appended twice.
    pub nonce: Nonce,
    /// The entry.
    pub entry: Bytes,
    /// The signature.
    pub signature: Signature,
}

impl SignedEntry {
    /// The author and the serial of its request.
    pub fn name(&self) -> (Author, u64) {
        match self.nonce {
            Nonce::Sequence(sequence) => (Author::Client(self.client), sequence),
            Nonce::Expiry(expiry) => {
                (Author::Once { key: self.client, entry: Digest::of(&self.entry) }, expiry)
            }
        }
    }
}

/// Identifies a request: its author and serial.
type Name = (Author, u64);

/// Pending client requests. `T` identifies whoever waits for the response.
#[derive(Debug)]
pub(crate) struct Clients<T> {
    waiting: VecDeque<(Name, Bytes)>,
    in_flight: usize,
    /// Who waits for the response, and the request, for those queued and those in flight.
    askers: LiteMap<Name, (T, Bytes)>,
}

impl<T> Clients<T> {
    pub(crate) fn new() -> Clients<T> {
        Clients { waiting: VecDeque::new(), in_flight: 0, askers: LiteMap::new() }
    }

    pub(crate) fn submit(
        &mut self,
        asker: T,
        signed: SignedEntry,
        ledger: &Ledger,
    ) -> Result<(), AppendError> {
        if signed.entry.len() > limits::LEDGER_ENTRY_MAX_BYTES {
            return Err(AppendError::TooLarge);
        }
        if self.askers.len() >= limits::LEDGER_WAITING_MAX {
            return Err(AppendError::Busy);
        }
        let (author, serial) = signed.name();
        let sealed = seal(signed, (author, serial), ledger.keyring())?;
        ledger.judge(author, serial).map_err(AppendError::Unfit)?;
        if self.askers.contains_key(&(author, serial)) {
            return Err(AppendError::UnderWay);
        }
        self.askers.insert((author, serial), (asker, sealed.clone()));
        self.waiting.push_back(((author, serial), sealed));
        Ok(())
    }

    /// The next request, unless too many are in flight.
    pub(crate) fn poll(&mut self) -> Option<Bytes> {
        if self.in_flight >= limits::LEDGER_SIGNED_IN_FLIGHT_MAX {
            return None;
        }
        let (_, sealed) = self.waiting.pop_front()?;
        self.in_flight += 1;
        Some(sealed)
    }

    pub(crate) fn give_back(&mut self, name: Name, sealed: Bytes) {
        self.in_flight -= 1;
        self.waiting.push_front((name, sealed));
    }

    pub(crate) fn give_all_back(&mut self) {
        self.in_flight = 0;
        self.waiting =
            self.askers.iter().map(|(name, (_, sealed))| (*name, sealed.clone())).collect();
    }

    pub(crate) fn handle_executed(&mut self, executed: &Executed) -> Option<T> {
        self.take((executed.author, executed.serial))
    }

    /// A batch was executed, and the successful requests in it were answered. Returns the clients of the
    /// others, which are not going to be executed.
    pub(crate) fn handle_refused(&mut self, batch: &Batch) -> Vec<T> {
        if self.askers.is_empty() {
            return Vec::new();
        }
        let requests = batch.requests().iter().filter_map(|bytes| Request::read(bytes).ok());
        requests.filter_map(|request| self.take((request.author, request.serial))).collect()
    }

    /// The request may still be queued here, if another node has proposed it.
    fn take(&mut self, name: Name) -> Option<T> {
        let (asker, _) = self.askers.remove(&name)?;
        let waiting = self.waiting.len();
        self.waiting.retain(|(at, _)| *at != name);
        self.in_flight -= usize::from(self.waiting.len() == waiting);
        Some(asker)
    }

    pub(crate) fn forget(&mut self) -> impl Iterator<Item = T> + use<T> {
        let forgotten = core::mem::replace(self, Clients::new());
        forgotten.askers.into_iter().map(|(_, (asker, _))| asker)
    }

    pub(crate) fn forget_waiting(&mut self) -> impl Iterator<Item = T> {
        let waiting = core::mem::take(&mut self.waiting);
        waiting.into_iter().filter_map(|(name, _)| Some(self.askers.remove(&name)?.0))
    }

    /// Number of queued requests, and of those in flight.
    pub(crate) fn depth(&self) -> (usize, usize) {
        (self.waiting.len(), self.in_flight)
    }
}

/// Encodes a client's request after verifying its signature.
fn seal(
    signed: SignedEntry,
    (author, serial): Name,
    keyring: &Keyring,
) -> Result<Bytes, AppendError> {
    let SignedEntry { client, entry, signature, .. } = signed;
    VerifyingKey::from_bytes(&client).map_err(AppendError::Key)?;
    let entries = Vec::from([entry]);
    let request = Request { author, serial, entries };
    let sealed = request.with_signature(&signature);
    match Request::open(&sealed, keyring) {
        Some(_) => Ok(sealed),
        None => Err(AppendError::Signature),
    }
}
