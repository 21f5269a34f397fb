//! Requests that expire, so that the ledger need not remember their authors.
//!
//! Their clock is the number of such requests that the ledger has executed. A request is valid until that
//! number reaches its *expiry*, which may only be so far ahead. So only the latest requests can be repeated,
//! and their fingerprints are all the state. Dates would not bound that state, and can be wrong.
//!
//! Earlier releases skip these requests. So replicas do the same until a quorum has [consented](Consent).

use alloc::collections::VecDeque;

use base::codec::{Codec, DecodeError, Reader, Writer};
use base::limits::LEDGER_EXPIRY_AHEAD_MAX;
use bft::Batch;
use bytes::Bytes;
use crypto::Keyring;

use crate::endorsement::{Endorsement, Subject};
use crate::machine::Unfit;
use crate::serials::Stale;

/// No request begins with this: no node has such a number.
const MAGIC: &[u8; 8] = b"cot-once";

/// Identifies the request of a client.
pub type Fingerprint = [u8; 16];

/// The expiring requests that were executed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Expiries {
    pub(crate) count: u64,
    /// The latest ones, in their order. All earlier ones have expired.
    recent: VecDeque<Fingerprint>,
}

impl Expiries {
    /// Whether this request would be executed.
    pub(crate) fn judge(&self, request: Fingerprint, expiry: u64) -> Result<(), Unfit> {
        if self.recent.contains(&request) {
            Err(Unfit::Stale(Stale::Repeated))
        } else if expiry <= self.count {
            Err(Unfit::Stale(Stale::Expired))
        } else if expiry - self.count > LEDGER_EXPIRY_AHEAD_MAX {
            Err(Unfit::ExpiresTooLate)
        } else {
            Ok(())
        }
    }

    pub(crate) fn admit(&mut self, request: Fingerprint) {
        if self.count >= LEDGER_EXPIRY_AHEAD_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(request);
        self.count += 1;
    }

    pub(crate) fn write(&self, writer: &mut Writer<'_>) {
        writer.u64(self.count);
        self.recent.iter().for_each(|request| _ = writer.bytes(request));
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Expiries, DecodeError> {
        let count = reader.u64()?;
        let kept = count.min(LEDGER_EXPIRY_AHEAD_MAX) as usize;
        let (recent, _) = reader.bytes(kept * size_of::<Fingerprint>())?.as_chunks();
        Ok(Expiries { count, recent: recent.iter().copied().collect() })
    }
}

/// A quorum's consent to expiring requests. It is ordered like a request, but has no position, and takes
/// effect with the next batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Consent(pub Endorsement);

impl Consent {
    /// The request for consensus.
    pub fn seal(&self) -> Bytes {
        [&MAGIC[..], &self.0.to_bytes()].concat().into()
    }

    /// Decodes a request if it is a consent. Nothing is verified.
    pub fn read(request: &[u8]) -> Option<Consent> {
        Endorsement::from_bytes(request.strip_prefix(MAGIC)?).ok().map(Consent)
    }

    /// Whether a quorum of this group has signed it.
    #[cold]
    pub fn verify(&self, keyring: &Keyring) -> bool {
        self.0.proves(Subject::Expiries, keyring)
    }

    pub(crate) fn is_in(batch: &Batch, keyring: &Keyring) -> bool {
        let mut consents = batch.requests().iter().filter_map(|request| Consent::read(request));
        consents.any(|consent| consent.verify(keyring))
    }
}

#[cfg(test)]
mod tests {
    use base::Prng;
    use crypto::{Digest, Signature};

    use super::*;
    use crate::endorsement::tests::endorse;
    use crate::request::tests::{expiring, key, keyring};
    use crate::{Author, Ledger, Request};

    fn consent(signers: &[u16]) -> Bytes {
        Consent(endorse(Subject::Expiries, &keyring(), signers)).seal()
    }

    fn execute(ledger: &mut Ledger, requests: &[Bytes]) -> usize {
        ledger.apply(ledger.applied().next(), &Batch::new(requests.to_vec())).len()
    }

    #[test]
    fn nothing_changes_before_a_quorum_has_consented() {
        let mut ledger = Ledger::new(keyring());
        let request = expiring(70, 5, b"x").seal(&key(70), &keyring());
        assert_eq!(execute(&mut ledger, &[consent(&[1, 2]), request.clone()]), 0);
        assert_eq!(ledger.snapshot()[0], 2);
        assert_eq!(execute(&mut ledger, &[consent(&[1, 2, 4]), request.clone()]), 0);
        assert_eq!(execute(&mut ledger, &[request.clone(), request.clone()]), 1);
        // Another consent must not make the ledger forget.
        execute(&mut ledger, &[consent(&[1, 2, 3])]);
        let other = expiring(70, 5, b"y").seal(&key(70), &keyring());
        assert_eq!((execute(&mut ledger, &[request, other]), ledger.clients()), (1, 0));
        assert_eq!(Ledger::restore(&ledger.snapshot(), keyring()).as_ref(), Ok(&ledger));
    }

    #[test]
    fn a_request_is_remembered_for_as_long_as_it_is_valid() {
        let mut expiries = Expiries::default();
        let last = LEDGER_EXPIRY_AHEAD_MAX;
        assert_eq!(expiries.judge([1; 16], 0), Err(Unfit::Stale(Stale::Expired)));
        assert_eq!(expiries.judge([1; 16], last + 1), Err(Unfit::ExpiresTooLate));
        assert_eq!(expiries.judge([1; 16], u64::MAX), Err(Unfit::ExpiresTooLate));
        assert_eq!(expiries.judge([1; 16], last), Ok(()));
        expiries.admit([1; 16]);
        while expiries.count < 2 * last {
            assert!(expiries.judge([1; 16], last).is_err());
            assert_eq!(expiries.judge([3; 16], last).is_ok(), expiries.count < last);
            expiries.admit([2; 16]);
        }
    }

    /// Signatures are left out, which would take a minute.
    #[test]
    fn any_number_of_keys_sign_once_in_bounded_memory() {
        let mut ledger = Ledger::new(keyring());
        execute(&mut ledger, &[consent(&[1, 2, 3])]);
        let (mut prng, mut all) = (Prng::new(1), Vec::new());
        for round in 0..500_u64 {
            let new = (0..200).map(|at| {
                let key = Digest::of(&(200 * round + at).to_le_bytes()).0;
                let author = Author::Once { key, entry: Digest::of(b"x") };
                let serial = ledger.next_expiry() - prng.below(2) * prng.below(3_000);
                Request { author, serial, entries: vec!["x".into()] }
                    .with_signature(&Signature([0; 64]))
            });
            let mut requests = Vec::from_iter(new);
            all.extend(requests.iter().cloned());
            let ages = [all.len() as u64, all.len().min(6_000) as u64].repeat(20);
            requests.extend(
                ages.iter().map(|it| all[all.len() - 1 - prng.below(*it) as usize].clone()),
            );
            let executed = ledger.replay(ledger.applied().next(), &Batch::new(requests));
            assert!(executed.iter().map(|it| it.index).eq(0..200));
            if round % 50 == 0 {
                ledger = Ledger::restore(&ledger.snapshot(), keyring()).unwrap();
            }
        }
        assert_eq!(ledger.length(), 100_000);
        assert!(ledger.snapshot().len() < 81 * 1024);
    }
}
