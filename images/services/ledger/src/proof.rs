//! An entry with its proof, as JSON.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use base::NodeId;
use crypto::{Digest, Keyring};
use ledger::{Author, Decision, Request};
use serde_json::json;

/// Where an entry is in its block and in the ledger.
#[derive(Clone, Copy, Debug)]
pub struct EntryPlace {
    /// The index of the entry's request in the batch.
    pub request: usize,
    /// The index of the entry in its request.
    pub entry: usize,
    /// The position of the entry in the ledger, from 1 on.
    pub position: u64,
    /// The head of the chain after the entry.
    pub head: Digest,
}

/// An entry with everything needed to verify it, except the public keys of the group: the request contains
/// the entry, the batch contains the digest of the request, and a quorum certificate covers the batch.
///
/// Returns `None` if the batch has no entry at that place.
pub fn entry_proof(keyring: &Keyring, decision: &Decision, place: EntryPlace) -> Option<String> {
    let EntryPlace { position, head, .. } = place;
    let sealed = decision.batch.requests().get(place.request)?;
    let request = Request::read(sealed).ok()?;
    let entry = request.entries.get(place.entry)?;
    let certificate = &decision.certificate;
    let member = |slot: usize| keyring.member(slot).map(|id| id.get());
    let digests = decision.batch.digests().iter();
    let (gateway, client) = match request.author {
        Author::Gateway(id) => (Some(id), None),
        Author::Client(key) | Author::Once { key, .. } => (None, Some(key)),
    };
    let proof = json!({
        "seq": position,
        "digest": format!("{head}"),
        "view": certificate.view.0,
        "entry": core::str::from_utf8(entry).ok(),
        "entry_hex": hex::encode(entry),
        "gateway": gateway.map(NodeId::get),
        "client": client.map(hex::encode),
        "serial": request.serial,
        "request": hex::encode(sealed),
        "batch": {
            "number": certificate.sequence.0,
            "place": place.request,
            "requests": digests.map(|digest| format!("{digest}")).collect::<Vec<_>>(),
            "digest": format!("{}", decision.batch.digest()),
        },
        "certificate": {
            "phase": format!("{}", certificate.phase),
            "view": certificate.view.0,
            "number": certificate.sequence.0,
            "digest": format!("{}", certificate.digest),
            "signers": certificate.signers.iter().filter_map(member).collect::<Vec<_>>(),
            "signatures": certificate.signatures.iter().map(|one| hex::encode(one.0))
                .collect::<Vec<_>>(),
        },
        "epoch": keyring.epoch(),
        "time_ms": decision.batch.time_ms(),
        "group": format!("{}", keyring.group()),
    });
    Some(proof.to_string())
}
