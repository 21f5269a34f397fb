//! Serves the ledger as a tiled transparency log: a signed checkpoint, the hashes of the tree, and its
//! leaves.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use base::Instant;
use ledger::{Checkpoint, Leaf, NoteKey, Tile};
use net::http;
use service::{Effect, RequestId, Response};

use crate::LedgerService;
use crate::responses::{NOT_HERE, gone};

/// Leaves that are being read from the disk.
#[derive(Debug)]
pub(crate) struct Gather {
    recipient: Recipient,
    /// The positions that are still to be read.
    missing: Range<u64>,
    leaves: Vec<Leaf>,
}

/// Who needs leaves.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Recipient {
    Client(RequestId, Tile),
    /// The proof for the witness with this index.
    Witness(usize),
}

impl Gather {
    pub(crate) fn new(recipient: Recipient, missing: Range<u64>) -> Gather {
        Gather { recipient, missing, leaves: Vec::new() }
    }

    pub(crate) fn client(&self) -> Option<RequestId> {
        if let Recipient::Client(id, _) = self.recipient { Some(id) } else { None }
    }
}

impl LedgerService {
    /// The verifier keys of the replicas, one in each line.
    pub(crate) fn show_note_keys(&self) -> Response {
        let keys = self.keyring.members().map(|(_, key)| NoteKey::of_replica(*key, &self.keyring));
        text(String::from_iter(keys.map(|key| key.to_text() + "\n")))
    }

    /// The latest checkpoint that the witnesses were asked to sign. Without witnesses, one of at least this
    /// size. `None` until there is one.
    pub(crate) fn show_checkpoint(&mut self, size: u64, now: Instant) -> Option<Response> {
        if self.witnessing.has_witnesses() {
            return self.witnessing.published().map(|checkpoint| text(checkpoint.to_note()));
        }
        let prover = &mut self.replica.as_mut()?.prover;
        prover.build_up_to(size, now);
        let (root, _) = prover.tree.current().filter(|_| prover.tree.size() >= size)?;
        Some(text(Checkpoint::sign(prover.tree.size(), root, &self.key, &self.keyring).to_note()))
    }

    /// Answers the request for a tile whose entries exist, now or when they are read. `None` if the tree has
    /// to grow first.
    pub(crate) fn show_tile(&mut self, id: RequestId, tile: Tile, now: Instant) -> Option<()> {
        let replica = self.replica.as_mut()?;
        let (prover, positions) = (&mut replica.prover, tile.positions());
        let prefix = replica.history.pruned().map(|pruned| &pruned.prefix);
        let kept = prefix.map_or(&[][..], |prefix| &prefix.leaves);
        let pruned = replica.history.pruned_entries();
        let hashes = if tile.level > Some(0) {
            prover.build_up_to(positions.end - 1, now);
            (prover.tree.size() >= positions.end - 1).then_some(())?;
            tile.subtrees().map(|it| prover.tree.subtree(it)).collect::<Option<Vec<_>>>()
        } else if positions.start > pruned - kept.len() as u64 {
            let mut gather = Gather::new(
                Recipient::Client(id, tile),
                positions.start.max(pruned + 1)..positions.end,
            );
            gather.leaves.extend(kept.iter().filter(|leaf| positions.contains(&leaf.position())));
            prover.gather(gather, now);
            return Some(());
        } else {
            None
        };
        let response = match hashes {
            Some(hashes) => immutable(hashes.iter().flat_map(|hash| hash.0).collect()),
            None => prefix.map_or(NOT_HERE, |prefix| gone("that tile is pruned", prefix)),
        };
        self.outputs.push_back(Effect::Respond(id, response));
        Some(())
    }

    /// Reads some of the leaves that are wanted first, or hands them over.
    pub(crate) fn continue_gather(&mut self, now: Instant) -> Option<()> {
        let mut it = self.replica.as_mut()?.prover.gathers.pop_front()?;
        if let Some(entries) = it.missing.clone().next().and_then(|next| self.entries_from(next)) {
            let wanted = entries.iter().take_while(|entry| entry.position < it.missing.end);
            it.leaves
                .extend(wanted.map(|entry| Leaf::new(entry.position, entry.time_ms, entry.head)));
            it.missing.start += entries.len() as u64;
            self.replica.as_mut()?.prover.gathers.push_front(it);
            return Some(());
        }
        match it.recipient {
            Recipient::Client(id, tile) => {
                let response =
                    if it.missing.is_empty() { of_leaves(tile, &it.leaves) } else { NOT_HERE };
                self.outputs.push_back(Effect::Respond(id, response));
            }
            Recipient::Witness(index) => {
                self.submit(
                    index,
                    it.leaves.iter().map(|leaf| (leaf.position(), leaf.hash())).collect(),
                    now,
                );
            }
        }
        Some(())
    }
}

fn of_leaves(tile: Tile, leaves: &[Leaf]) -> Response {
    let length = (size_of::<Leaf>() as u16).to_be_bytes();
    immutable(match tile.level {
        Some(_) => leaves.iter().flat_map(|leaf| leaf.hash().0).collect(),
        None => leaves.iter().flat_map(|leaf| length.into_iter().chain(leaf.0)).collect(),
    })
}

fn text(text: String) -> Response {
    respond("text/plain; charset=utf-8", "no-cache", text.into())
}

fn immutable(content: Vec<u8>) -> Response {
    respond("application/octet-stream", "max-age=86400, immutable", content)
}

fn respond(content_type: &'static str, caching: &str, content: Vec<u8>) -> Response {
    let fields = format!("Cache-Control: {caching}\r\n").into();
    Response::Http(Box::new(http::Response { status: 200, content_type, content, fields }))
}
