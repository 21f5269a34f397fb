//! Compact proofs as JSON: some leaves of the Merkle tree, the hashes that lead from them to its root, and
//! the certificate of that root.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use base::{ClusterId, NodeId, limits};
use base64ct::{Base64, Encoding};
use bytes::Bytes;
use crypto::{Digest, Keyring, SIGNATURE_BYTES};
use ledger::{
    Author, Change, Decision, Endorsement, Epoch, Executed, Leaves, Members, Predecessor, Request,
    Tree, chain, leaf,
};
use service::{RequestId, Response};

use crate::certifying::Certificate;
use crate::positions::Run;

/// An entry with all that is known about it.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) position: u64,
    pub(crate) head: Digest,
    pub(crate) time_ms: Option<u64>,
    author: Author,
    serial: u64,
    signature: Bytes,
    pub(crate) content: Bytes,
}

impl Entry {
    /// The entries of a request, given the head before them.
    pub(crate) fn all_of(run: Run, mut head: Digest, decision: &Decision) -> Option<Vec<Entry>> {
        let sealed = decision.batch.requests().get(run.index)?;
        let Request { author, serial, entries } = Request::read(sealed).ok()?;
        let time_ms = decision.batch.time_ms();
        Some(Vec::from_iter(entries.into_iter().zip(run.first..).map(
            move |(content, position)| {
                head = chain(head, position, author, &content);
                let signature = sealed.slice(sealed.len() - SIGNATURE_BYTES..);
                Entry { position, head, time_ms, author, serial, signature, content }
            },
        )))
    }

    pub(crate) fn leaf(&self) -> Digest {
        leaf(self.position, self.time_ms, self.head)
    }

    /// All values are numbers, hexadecimal or Base64, so nothing needs escaping.
    fn to_json(&self, with_content: bool) -> String {
        let Entry { position, head, serial, .. } = self;
        let time = self.time_ms.map_or("null".into(), |it| it.to_string());
        let leaf = format!(r#""seq":{position},"digest":"{head}","time_ms":{time}"#);
        let author = match self.author {
            _ if !with_content => return format!("{{{leaf}}}"),
            Author::Gateway(node) => format!(r#""gateway":{node}"#),
            Author::Client(key) | Author::Once { key, .. } => {
                let nonce = if self.author == Author::Client(key) { "sequence" } else { "expiry" };
                let (key, signature) = (hex::encode(key), hex::encode(&self.signature));
                format!(r#""client":"{key}","{nonce}":{serial},"signature":"{signature}""#)
            }
        };
        format!(r#"{{{leaf},{author},"entry_base64":"{}"}}"#, Base64::encode_string(&self.content))
    }
}

/// What a proof shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Shown {
    /// The entries from `first` to `last`, as far as they fit in a page.
    Entries,
    /// The heads at these two positions.
    Ends,
}

/// A proof in the making.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) id: RequestId,
    certificate: Arc<Certificate>,
    shown: Shown,
    first: u64,
    last: u64,
    /// The last position that was taken.
    taken: u64,
    /// The head before the first position.
    previous: Digest,
    leaves: Leaves,
    text: String,
}

impl Draft {
    /// Begins a proof. The positions are in ascending order, and within the certificate. They follow the
    /// `pruned` entries, which end with `head`.
    pub(crate) fn new(
        id: RequestId,
        shown: Shown,
        [first, last]: [u64; 2],
        certificate: Arc<Certificate>,
        (pruned, head): (u64, Digest),
    ) -> Draft {
        Draft {
            id,
            certificate,
            shown,
            first,
            last,
            taken: pruned,
            previous: head,
            leaves: Leaves::default(),
            text: String::new(),
        }
    }

    fn ranges(&self) -> [Range<u64>; 2] {
        let second = if self.shown == Shown::Entries { self.first } else { self.last };
        [self.first..self.first + 1, second..self.last + 1]
    }

    /// The next position that the proof needs.
    pub(crate) fn next(&self) -> Option<u64> {
        let [mut one, other] = self.ranges().map(|it| Tree::tiles_of(&it));
        one.start = one.start.min(self.first - 1);
        let next = [one, other]
            .into_iter()
            .find_map(|it| (it.start.max(self.taken + 1)..it.end).next())?;
        let is_known = next > self.last && self.certificate.tail.contains_key(&next);
        (next <= self.certificate.size && !is_known).then_some(next)
    }

    pub(crate) fn take(&mut self, entry: &Entry) {
        if self.next() != Some(entry.position) {
            return;
        }
        self.taken = entry.position;
        if self.ranges().iter().any(|it| it.contains(&self.taken)) {
            self.text.extend((self.taken > self.first).then_some(','));
            self.text += &entry.to_json(self.shown == Shown::Entries);
            if self.text.len() >= limits::LEDGER_PAGE_BYTES {
                self.last = self.taken;
            }
            return;
        }
        self.leaves.insert(self.taken, entry.leaf());
        if self.taken + 1 == self.first {
            self.previous = entry.head;
        }
    }

    /// The proof as a response; `None` if it lacks an entry.
    pub(crate) fn finish(mut self, tree: &Tree) -> Option<Response> {
        let Certificate { epoch, size, root, endorsement, tail } = &*self.certificate;
        self.leaves.extend(tail);
        let hashes =
            tree.prove(*size, &self.ranges(), &self.leaves).filter(|_| self.next().is_none())?;
        let hashes = Vec::from_iter(hashes.iter().map(|hash| format!(r#""{hash}""#))).join(",");
        let text = &self.text;
        let previous = self.previous;
        let next = self.last + 1;
        let shown = match self.shown {
            Shown::Entries => {
                format!(r#""entries":[{text}],"next":{next},"previous":"{previous}""#)
            }
            Shown::Ends => format!(r#""heads":[{text}]"#),
        };
        let signed =
            format!(r#""epoch":{epoch},"size":{size},"root":"{root}",{}"#, signatures(endorsement));
        Some(Response::Json(
            format!(r#"{{{shown},"hashes":[{hashes}],"certificate":{{{signed}}}}}"#).into(),
        ))
    }
}

/// The element of `entries` in a compact proof, for a position of a request that this decision has executed.
pub fn compact_entry(decision: &Decision, request: &Executed, position: u64) -> Option<String> {
    let Executed { first, index, previous, .. } = *request;
    let run =
        Run { first, end: first + request.heads.len() as u64, block: decision.number(), index };
    let entries = Entry::all_of(run, previous, decision)?;
    entries.iter().find(|entry| entry.position == position).map(|entry| entry.to_json(true))
}

/// The page from a position beyond the head.
pub(crate) fn empty_page(from: u64) -> Response {
    Response::Json(format!(r#"{{"entries":[],"next":{from}}}"#).into())
}

/// The changes of the replicas as JSON, as `GET /v1/ledger/members` returns them.
pub fn changes_proof(epochs: &[Arc<Epoch>]) -> String {
    format!("{{{}}}", changes(epochs.iter().map(|epoch| (epoch.number, &epoch.change))))
}

/// Like [`changes_proof`], with the ledgers that one continues, and then also with its own founders.
pub(crate) fn members_proof(
    epochs: &[Arc<Epoch>],
    old: &[Predecessor],
    founders: &Keyring,
) -> String {
    if old.is_empty() {
        return changes_proof(epochs);
    }
    let own = changes(epochs.iter().map(|epoch| (epoch.number, &epoch.change)));
    let founders = founding(founders.cluster(), &Members::of(founders));
    let old = Vec::from_iter(old.iter().map(predecessor)).join(",");
    format!(r#"{{{own},{founders},"continues":[{old}]}}"#)
}

fn predecessor(it: &Predecessor) -> String {
    let Predecessor { entries, head, root, .. } = it;
    let (founders, changes) =
        (founding(ClusterId(it.cluster), &it.founders), changes((1..).zip(&it.changes)));
    let acceptance = signatures(&it.acceptance);
    let endorsement =
        it.endorsement.as_ref().map_or("null".into(), |it| format!("{{{}}}", signatures(it)));
    let end = format!(r#""entries":{entries},"head":"{head}","root":"{root}""#);
    format!(
        r#"{{{founders},{changes},{end},"acceptance":{{{acceptance}}},"endorsement":{endorsement}}}"#
    )
}

fn founding(cluster: ClusterId, founders: &Members) -> String {
    format!(r#""cluster":"{cluster}",{}"#, members(founders))
}

fn changes<'a>(changes: impl Iterator<Item = (u64, &'a Change)>) -> String {
    let change = |(epoch, it): (u64, &Change)| {
        format!(r#"{{"epoch":{epoch},{},{}}}"#, members(&it.members), signatures(&it.endorsement))
    };
    format!(r#""changes":[{}]"#, Vec::from_iter(changes.map(change)).join(","))
}

fn members(members: &Members) -> String {
    format!(r#""members":{}"#, by_node(members.keys.iter().map(|(node, key)| (*node, &key[..]))))
}

fn signatures(endorsement: &Endorsement) -> String {
    format!(
        r#""signatures":{}"#,
        by_node(endorsement.signatures().iter().map(|(node, it)| (*node, &it.0[..])))
    )
}

fn by_node<'a>(values: impl Iterator<Item = (NodeId, &'a [u8])>) -> String {
    let fields =
        Vec::from_iter(values.map(|(node, bytes)| format!(r#""{node}":"{}""#, hex::encode(bytes))));
    format!("{{{}}}", fields.join(","))
}
