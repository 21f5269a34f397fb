//! The ledger's state machine, which executes decided batches.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{Codec, DecodeError, Reader, Writer, ensure};
use base::{NodeId, limits};
use bft::{Batch, Sequence};
use bytes::Bytes;
use crypto::{Digest, Hasher, KEY_BYTES, Keyring};

use crate::ancestry::{Ancestry, Predecessor};
use crate::change::{Change, Epoch};
use crate::decision::Decision;
use crate::expiry::{Consent, Expiries};
use crate::request::{Author, Request};
use crate::serials::{Serials, Stale};

/// Format version of snapshots while the founders are the replicas, and later.
const VERSION: u8 = 2;
const VERSION_WITH_EPOCH: u8 = 3;
/// This one has the expiring requests, followed by a snapshot of one of the other formats.
const VERSION_WITH_EXPIRIES: u8 = 4;
/// This one has the ancestry, followed by a snapshot of one of the other formats.
const VERSION_WITH_ANCESTRY: u8 = 5;

/// The state of the ledger after a number of batches: the end of the hash chain, and which requests of each
/// author were executed. It does not contain the entries, only the head that commits to them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ledger {
    keyring: Keyring,
    epoch: Option<Arc<Epoch>>,
    applied: Sequence,
    length: u64,
    head: Digest,
    gateways: BTreeMap<NodeId, Serials>,
    clients: BTreeMap<[u8; KEY_BYTES], Serials>,
    /// `None` until a quorum has consented.
    expiries: Option<Expiries>,
    ancestry: Option<Arc<Ancestry>>,
}

/// The head at a position, computed from the previous head and the entry.
pub fn chain(before: Digest, position: u64, author: Author, entry: &[u8]) -> Digest {
    let mut hasher = Hasher::new();
    hasher.update(b"coterie ledger\0\x02").update(&before.0).update(&position.to_le_bytes());
    match author {
        Author::Gateway(id) => hasher.update(&id.get().to_le_bytes()),
        // No node has the ID 0.
        Author::Client(key) | Author::Once { key, .. } => hasher.update(&[0; 2]).update(&key),
    };
    hasher.update(&(entry.len() as u64).to_le_bytes()).update(entry);
    hasher.finish()
}

/// Why a request would have no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unfit {
    /// It was executed before, or is too old to tell.
    #[error(transparent)]
    Stale(Stale),
    /// It comes from a new client, and the maximum number of clients is reached.
    #[error(
        "{} other keys have signed entries with a sequence, which is the limit; use an expiry instead",
        limits::LEDGER_CLIENTS_MAX
    )]
    TooManyClients,
    /// Its expiry is too far ahead.
    #[error("the expiry is too far ahead; use the next_expiry that a node reports")]
    ExpiresTooLate,
    /// It expires, and no quorum has consented to such requests yet.
    #[error(
        "the ledger accepts no entries with an expiry until the upgrade of the cluster is finished"
    )]
    NoConsent,
}

/// A request that was executed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Executed {
    /// Its author.
    pub author: Author,
    /// Its serial number.
    pub serial: u64,
    /// Its index in the batch.
    pub index: usize,
    /// The position of its first entry.
    pub first: u64,
    /// The head of the ledger before the entry at `first`.
    pub previous: Digest,
    /// The heads after each of its entries.
    pub heads: Vec<Digest>,
}

impl Ledger {
    /// The empty ledger of a group.
    pub fn new(keyring: Keyring) -> Ledger {
        let applied = Sequence(0);
        let head = Digest::default();
        let (gateways, clients) = (BTreeMap::new(), BTreeMap::new());
        Ledger {
            keyring,
            epoch: None,
            applied,
            length: 0,
            head,
            gateways,
            clients,
            expiries: None,
            ancestry: None,
        }
    }

    /// Whether a request with this author and serial would be executed now.
    ///
    /// # Errors
    /// Returns the reason if it would not.
    pub fn judge(&self, author: Author, serial: u64) -> Result<(), Unfit> {
        let known = match author {
            Author::Gateway(id) => self.gateways.get(&id),
            Author::Client(key) => self.clients.get(&key),
            Author::Once { .. } => {
                let known = self.expiries.as_ref().zip(author.fingerprint(serial));
                let (expiries, request) = known.ok_or(Unfit::NoConsent)?;
                return expiries.judge(request, serial);
            }
        };
        match (known, author) {
            (None, Author::Client(_)) if self.clients.len() >= limits::LEDGER_CLIENTS_MAX => {
                Err(Unfit::TooManyClients)
            }
            (known, _) => known.copied().unwrap_or_default().judge(serial).map_err(Unfit::Stale),
        }
    }

    /// The epoch of the next batch, unless it is that of the founders.
    pub fn epoch(&self) -> Option<&Arc<Epoch>> {
        self.epoch.as_ref()
    }

    /// The last batch of earlier epochs.
    pub fn base(&self) -> Sequence {
        self.epoch.as_ref().map_or(Sequence(0), |epoch| epoch.after)
    }

    /// The public keys of the group that decides the next batch.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Sequence number of the last executed batch.
    pub fn applied(&self) -> Sequence {
        self.applied
    }

    /// Number of entries, which is also the position of the last one.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Number of clients that have signed entries with a sequence.
    pub fn clients(&self) -> usize {
        self.clients.len()
    }

    /// The ledgers that this one continues, the oldest first.
    pub fn predecessors(&self) -> &[Predecessor] {
        self.ancestry.as_ref().map_or(&[], |ancestry| &ancestry.0)
    }

    /// The number of entries that it takes over from them.
    pub fn inherited(&self) -> u64 {
        self.predecessors().last().map_or(0, |it| it.entries)
    }

    /// Whether the next block is one that only the owner can write, because it belongs to the beginning of a
    /// ledger that continues another.
    pub fn is_inheriting(&self) -> bool {
        self.ancestry.is_some() && self.epoch.is_none()
    }

    /// Takes over the first entries without their blocks.
    pub(crate) fn skip_to(&mut self, length: u64, head: Digest) {
        self.length = length;
        self.head = head;
    }

    /// Whether a quorum has consented to expiring requests.
    pub fn accepts_expiries(&self) -> bool {
        self.expiries.is_some()
    }

    /// No executed request has a later expiry than this. `None` if none has any.
    pub fn last_expiry(&self) -> Option<u64> {
        let count = self.expiries.as_ref()?.count.checked_sub(1)?;
        Some(count.saturating_add(limits::LEDGER_EXPIRY_AHEAD_MAX))
    }

    /// The expiry to offer for a new request.
    pub fn next_expiry(&self) -> u64 {
        self.expiries.as_ref().map_or(0, |it| it.count).saturating_add(limits::LEDGER_EXPIRY_AHEAD)
    }

    /// The head of the hash chain.
    pub fn head(&self) -> Digest {
        self.head
    }

    /// Executes the next batch. Requests without a valid signature and those that were executed before are
    /// skipped. Most of the time is spent on verifying one signature per request.
    ///
    /// # Panics
    /// If this is not the next batch.
    pub fn apply(&mut self, sequence: Sequence, batch: &Batch) -> Vec<Executed> {
        self.apply_trusting(sequence, batch, &|_| false)
    }

    /// Like [`Ledger::apply`], if the caller knows which requests have been verified, by their digests.
    ///
    /// # Panics
    /// If this is not the next batch.
    pub fn apply_trusting(
        &mut self,
        sequence: Sequence,
        batch: &Batch,
        is_verified: &dyn Fn(&Digest) -> bool,
    ) -> Vec<Executed> {
        assert_eq!(sequence, self.applied.next(), "batches are executed in order");
        self.applied = sequence;
        let mut executed = Vec::new();
        for (index, (bytes, digest)) in batch.requests().iter().zip(batch.digests()).enumerate() {
            // Inherited requests are signed for other groups. The head after the last one vouches for them.
            let request = match self.is_inheriting() || is_verified(digest) {
                true => Request::read(bytes).ok(),
                false => Request::open(bytes, &self.keyring),
            };
            executed.extend(request.and_then(|request| self.execute(index, request)));
        }
        if sequence.0 == 1 && executed.is_empty() {
            let ancestry = batch.requests().first().and_then(|request| Ancestry::read(request));
            self.ancestry = ancestry.filter(|it| it.verify(&self.keyring)).map(Arc::new);
        }
        if self.expiries.is_none() && Consent::is_in(batch, &self.keyring) {
            self.expiries = Some(Expiries::default());
        }
        if let Some((keyring, change)) = Change::find(batch, &self.keyring) {
            let epoch =
                Epoch { number: keyring.epoch(), after: sequence, entries: self.length, change };
            self.keyring = keyring;
            self.epoch = Some(Arc::new(epoch));
            // Their signatures name the group, so none of their requests can come again.
            self.gateways.clear();
        }
        executed
    }

    /// Like [`Ledger::apply`], for a batch of which all requests were executed when it was decided: their
    /// signatures are not verified again.
    ///
    /// # Panics
    /// If this is not the next batch.
    pub fn replay(&mut self, sequence: Sequence, batch: &Batch) -> Vec<Executed> {
        self.apply_trusting(sequence, batch, &|_| true)
    }

    /// Executes the next decision of an entry log, with [`Ledger::replay`] if it `is_clean`.
    ///
    /// # Panics
    /// If it is not the next one.
    pub fn apply_stored(&mut self, decision: &Decision, is_clean: bool) -> Vec<Executed> {
        let execute = if is_clean { Ledger::replay } else { Ledger::apply };
        execute(self, decision.certificate.sequence, &decision.batch)
    }

    fn execute(&mut self, index: usize, request: Request) -> Option<Executed> {
        let Request { author, serial, entries } = request;
        match self.is_inheriting() {
            true => (self.length < self.inherited()).then_some(())?,
            false => self.admit(author, serial)?,
        }
        let first = self.length + 1;
        let previous = self.head;
        let heads = entries.iter().map(|entry| self.append(author, entry)).collect();
        Some(Executed { author, serial, index, first, previous, heads })
    }

    /// Notes that a request is executed, unless it must not be.
    fn admit(&mut self, author: Author, serial: u64) -> Option<()> {
        self.judge(author, serial).ok()?;
        match author {
            Author::Gateway(id) => _ = self.gateways.entry(id).or_default().admit(serial),
            Author::Client(key) => _ = self.clients.entry(key).or_default().admit(serial),
            Author::Once { .. } => self.expiries.as_mut()?.admit(author.fingerprint(serial)?),
        }
        Some(())
    }

    fn append(&mut self, author: Author, entry: &[u8]) -> Digest {
        self.length += 1;
        self.head = chain(self.head, self.length, author, entry);
        self.head
    }

    /// Encodes the state, which is identical at all replicas after the same batch. Replicas vote on its
    /// digest at checkpoints.
    pub fn snapshot(&self) -> Bytes {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes);
        if let Some(ancestry) = &self.ancestry {
            ancestry.write(writer.u8(VERSION_WITH_ANCESTRY));
        }
        if let Some(expiries) = &self.expiries {
            expiries.write(writer.u8(VERSION_WITH_EXPIRIES));
        }
        writer.u8(if self.epoch.is_some() { VERSION_WITH_EPOCH } else { VERSION });
        if let Some(epoch) = &self.epoch {
            epoch.write(&mut writer);
        }
        writer.u64(self.applied.0).u64(self.length);
        self.head.encode(&mut writer);
        writer.u16(u16::try_from(self.gateways.len()).expect("there are at most 32 gateways"));
        for (gateway, serials) in &self.gateways {
            writer.node_id(*gateway).u64(serials.highest).u64(serials.executed);
        }
        writer.u16(u16::try_from(self.clients.len()).expect("the limit is below 2^16"));
        for (key, serials) in &self.clients {
            writer.bytes(key).u64(serials.highest).u64(serials.executed);
        }
        bytes.into()
    }

    /// Restores a ledger from a snapshot, given the keyring of its epoch or of an earlier one.
    ///
    /// # Errors
    /// If the snapshot is invalid.
    pub fn restore(bytes: &[u8], keyring: Keyring) -> Result<Ledger, DecodeError> {
        let mut reader = Reader::new(bytes);
        let (ancestry, version) = match reader.u8()? {
            VERSION_WITH_ANCESTRY => (Some(Codec::read(&mut reader)?), reader.u8()?),
            version => (None, version),
        };
        let (expiries, version) = match version {
            VERSION_WITH_EXPIRIES => (Some(Expiries::read(&mut reader)?), reader.u8()?),
            version => (None, version),
        };
        let (keyring, epoch) = match version {
            VERSION if keyring.epoch() == 0 => (keyring, None),
            VERSION_WITH_EPOCH => {
                let epoch = Epoch::read(&mut reader)?;
                let keyring = epoch.change.members.keyring(&keyring, epoch.number);
                (keyring.ok_or(DecodeError)?, Some(Arc::new(epoch)))
            }
            _ => return Err(DecodeError),
        };
        let applied = Sequence(reader.u64()?);
        let length = reader.u64()?;
        let head = Digest::decode(&mut reader)?;
        let gateways = serials(&mut reader, limits::BFT_REPLICAS_MAX, |reader| {
            reader.node_id().and_then(|id| keyring.slot(id).map(|_| id).ok_or(DecodeError))
        })?;
        let clients = serials(&mut reader, limits::LEDGER_CLIENTS_MAX, |reader| {
            reader.bytes(KEY_BYTES)?.try_into().map_err(|_| DecodeError)
        })?;
        reader.finish()?;
        Ok(Ledger { keyring, epoch, applied, length, head, gateways, clients, expiries, ancestry })
    }
}

/// Decodes the serials of all authors, which must be in ascending order.
fn serials<A: Ord>(
    reader: &mut Reader<'_>,
    count_max: usize,
    author: impl Fn(&mut Reader<'_>) -> Result<A, DecodeError>,
) -> Result<BTreeMap<A, Serials>, DecodeError> {
    let count = usize::from(reader.u16()?);
    let mut all = BTreeMap::new();
    for _ in 0..count {
        let author = author(reader)?;
        let (highest, executed) = (reader.u64()?, reader.u64()?);
        ensure(all.last_key_value().is_none_or(|(last, _)| *last < author))?;
        all.insert(author, Serials { highest, executed });
    }
    if count > count_max { Err(DecodeError) } else { Ok(all) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::request::tests::{key, keyring, of_client, request};

    fn sealed(gateway: u16, serial: u64, entries: &[&'static [u8]]) -> Bytes {
        request(gateway, serial, entries).seal(&key(gateway), &keyring())
    }

    #[test]
    fn entries_are_chained_and_each_request_is_executed_once() {
        let mut ledger = Ledger::new(keyring());
        let twice = sealed(1, 1, &[b"a", b"b"]);
        let batch = Batch::new(vec![twice.clone(), Bytes::from_static(b"nobody's"), twice.clone()]);
        let executed = ledger.apply(Sequence(1), &batch);
        assert_eq!(executed.len(), 1);
        assert_eq!((executed[0].first, executed[0].heads.len(), executed[0].index), (1, 2, 0));
        assert_eq!((ledger.length(), ledger.head()), (2, executed[0].heads[1]));
        // The same request again in a later batch, together with a new one, and one that has another node's
        // signature.
        let forged = request(2, 1, &[b"x"]).seal(&key(3), &keyring());
        let batch = Batch::new(vec![twice, forged, sealed(2, 1, &[b"a"])]);
        let executed = ledger.apply(Sequence(2), &batch);
        assert_eq!((executed.len(), executed[0].index, executed[0].first), (1, 2, 3));
        assert_eq!((ledger.applied(), ledger.length()), (Sequence(2), 3));
        assert!(ledger.apply(Sequence(3), &Batch::null()).is_empty());
    }

    /// The head depends on the order and the author of the entries, and on the boundaries between them.
    #[test]
    fn other_entries_have_another_head() {
        let head = |requests: Vec<Bytes>| {
            let mut ledger = Ledger::new(keyring());
            ledger.apply(Sequence(1), &Batch::new(requests));
            ledger.head()
        };
        let heads = [
            head(vec![]),
            head(vec![sealed(1, 1, &[b""])]),
            head(vec![sealed(1, 1, &[b"ab"])]),
            head(vec![sealed(1, 1, &[b"a", b"b"])]),
            head(vec![sealed(1, 1, &[b"b", b"a"])]),
            head(vec![sealed(2, 1, &[b"ab"])]),
        ];
        assert!(heads.iter().enumerate().all(|(at, one)| !heads[..at].contains(one)));
        // It does not depend on how entries are divided into requests and batches.
        let apart = head(vec![sealed(1, 1, &[b"a"]), sealed(1, 2, &[b"b"])]);
        assert_eq!(apart, heads[3]);
    }

    /// Sequences are tracked per client. Each one is executed once, in any order within the window, and the
    /// number of clients is limited.
    #[test]
    fn each_sequence_of_a_client_once() {
        let mut ledger = Ledger::new(keyring());
        let of =
            |client: u16, serial| of_client(client, serial, b"x").seal(&key(client), &keyring());
        let batch =
            Batch::new(vec![of(70, 2), of(71, 2), of(70, 1), of(70, 2), of(70, 100), of(70, 3)]);
        let executed = ledger.apply(Sequence(1), &batch);
        assert_eq!(executed.iter().map(|one| one.index).collect::<Vec<_>>(), [0, 1, 2, 4]);
        let author = of_client(70, 1, b"").author;
        assert_eq!(ledger.judge(author, 100), Err(Unfit::Stale(Stale::Repeated)));
        assert_eq!(ledger.judge(author, 36), Err(Unfit::Stale(Stale::Old)));
        assert_eq!((ledger.judge(author, 37), ledger.judge(author, 101)), (Ok(()), Ok(())));
        assert_eq!(Ledger::restore(&ledger.snapshot(), keyring()).unwrap(), ledger);
        let mut number = 0_u16;
        while ledger.clients.len() < limits::LEDGER_CLIENTS_MAX {
            let mut key = [7; KEY_BYTES];
            key[..2].copy_from_slice(&number.to_le_bytes());
            ledger.clients.insert(key, Serials::default());
            number += 1;
        }
        assert_eq!(Ledger::restore(&ledger.snapshot(), keyring()).unwrap(), ledger);
        let executed = ledger.apply(Sequence(2), &Batch::new(vec![of(72, 1), of(70, 101)]));
        assert_eq!(executed.iter().map(|one| one.index).collect::<Vec<_>>(), [1]);
        let newcomer = of_client(72, 1, b"").author;
        assert_eq!(ledger.judge(newcomer, 1), Err(Unfit::TooManyClients));
    }

    proptest! {
        /// A restored ledger behaves like the original; a damaged snapshot is refused or harmless.
        #[test]
        fn a_snapshot_is_the_whole_state(
            steps in proptest::collection::vec((1u16..=4, 1u64..8), 0..12),
            cut in 0usize..8,
            flip in any::<prop::sample::Index>(),
        ) {
            let (mut ledger, mut copy) = (Ledger::new(keyring()), Ledger::new(keyring()));
            for (at, (gateway, serial)) in steps.into_iter().enumerate() {
                if at == cut {
                    copy = Ledger::restore(&ledger.snapshot(), keyring()).unwrap();
                    prop_assert_eq!(&copy, &ledger);
                }
                let batch = Batch::new(vec![sealed(gateway, serial, &[b"entry"])]);
                let executed = ledger.apply(Sequence(at as u64 + 1), &batch);
                if at >= cut {
                    prop_assert_eq!(copy.apply(Sequence(at as u64 + 1), &batch), executed);
                }
            }
            let mut bytes = ledger.snapshot().to_vec();
            let at = flip.index(bytes.len());
            bytes[at] ^= 0x10;
            if let Ok(other) = Ledger::restore(&bytes, keyring()) {
                prop_assert_eq!(&other.snapshot()[..], &bytes[..]);
            }
        }
    }
}
