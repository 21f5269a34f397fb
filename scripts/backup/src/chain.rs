//! Verifies a ledger, finds entries in it, and reads its reference to the ledger before.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use crypto::Keyring;
use ledger::{Archived, Author, Decision, Epoch, Fault, LINK_SERIAL, Ledger, Request, Verifier};
use ledger_service::{EntryPlace, entry_proof};
use serde::{Deserialize, Serialize};

use crate::archive::Records;
use crate::keys::Keys;
use crate::manifest::{LedgerSummary, Link};

#[derive(Serialize, Deserialize)]
struct LinkEntry {
    previous_ledger: Link,
}

impl Link {
    /// The entry with this link.
    pub fn to_entry(&self) -> String {
        let entry = LinkEntry { previous_ledger: self.clone() };
        serde_json::to_string(&entry).expect("it consists of strings and a number")
    }

    /// The link in the first decision of a ledger, if there is one.
    fn of(decision: &Decision, founders: &Keyring) -> Option<Link> {
        let request = Request::open(decision.batch.requests().first()?, founders)?;
        let is_link = matches!(request.author, Author::Gateway(_)) && request.serial == LINK_SERIAL;
        let entry = request.entries.first().filter(|_| is_link)?;
        serde_json::from_slice(entry).ok().map(|entry: LinkEntry| entry.previous_ledger)
    }
}

/// The verified part of a ledger.
#[derive(Debug)]
pub struct Chain {
    keys: Keys,
    verifier: Verifier,
    /// The verified changes of the replicas.
    pub(crate) epochs: Vec<Arc<Epoch>>,
    previous: Option<Link>,
    gaps: Vec<[u64; 2]>,
    pruned: u64,
    /// The position of the entry that is looked for, and its proof.
    wanted: Option<u64>,
    proof: Option<String>,
}

impl Chain {
    /// A chain before its first record, which looks for the entry at the position `wanted`.
    pub fn new(keys: &Keys, wanted: Option<u64>) -> Chain {
        let verifier = Verifier::new(keys.keyring.clone());
        let keys = keys.clone();
        let gaps = Vec::new();
        Chain {
            keys,
            verifier,
            epochs: Vec::new(),
            previous: None,
            gaps,
            pruned: 0,
            wanted,
            proof: None,
        }
    }

    /// Verifies the file of a ledger that has ended.
    ///
    /// # Errors
    /// If something in it does not verify.
    pub fn of_archive(keys: &Keys, file: impl Read) -> anyhow::Result<Chain> {
        let mut chain = Chain::new(keys, None);
        let mut records = Records::open(file)?;
        while let Some((kind, payload)) = records.read()? {
            chain.take(kind, &payload)?;
        }
        Ok(chain)
    }

    /// Verifies the next record of an entry log.
    ///
    /// # Errors
    /// If it is invalid.
    pub fn take(&mut self, kind: u8, payload: &Bytes) -> Result<(), Fault> {
        let length = self.verifier.ledger().length();
        let is_ahead = self.wanted.is_some_and(|position| position > length);
        let before = is_ahead.then(|| self.verifier.ledger().clone());
        self.verifier.take(kind, payload)?;
        let epoch =
            self.verifier.ledger().epoch().filter(|it| it.number > self.epochs.len() as u64);
        self.epochs.extend(epoch.cloned());
        let after = self.verifier.ledger().length();
        match Archived::decode(kind, payload) {
            Ok(Archived::Decision { decision, .. }) => {
                if decision.certificate.sequence.0 == 1 {
                    self.previous = Link::of(&decision, &self.keys.keyring);
                }
                if let Some((before, position)) = before.zip(self.wanted).filter(|it| it.1 <= after)
                {
                    self.proof = prove(before, &decision, position);
                }
            }
            Ok(Archived::State { .. }) if after > length => self.gaps.push([length + 1, after]),
            Ok(Archived::Pruned(pruned)) => {
                self.pruned = after;
                self.epochs = pruned.prefix.past_epochs().to_vec();
            }
            _ => {}
        }
        Ok(())
    }

    /// The verifier that has checked the records.
    pub fn verifier(&self) -> &Verifier {
        &self.verifier
    }

    /// The wanted entry with its proof, as a node returns it, if it was found.
    pub fn proof(&self) -> Option<&str> {
        self.proof.as_deref()
    }

    /// What the verified part contains.
    pub fn summary(&self) -> LedgerSummary {
        let ledger = self.verifier.ledger();
        let end = Link {
            cluster: self.keys.cluster.to_string(),
            group: self.keys.keyring.group().to_string(),
            entries: ledger.length(),
            head: ledger.head().to_string(),
        };
        let previous = self.previous.clone();
        let gaps = self.gaps.clone();
        LedgerSummary { end, members: self.keys.members(), previous, gaps, pruned: self.pruned }
    }
}

/// The proof of the entry at a position, which this decision adds to this ledger.
fn prove(mut ledger: Ledger, decision: &Decision, position: u64) -> Option<String> {
    let keyring = ledger.keyring().clone();
    let executed = ledger.apply(decision.certificate.sequence, &decision.batch);
    let request = executed.iter().rfind(|request| request.first <= position)?;
    let at = (position - request.first) as usize;
    let head = *request.heads.get(at)?;
    entry_proof(
        &keyring,
        decision,
        EntryPlace { request: request.index, entry: at, position, head },
    )
}
