//! Limits of Byzantine agreement and of the ledger, whose nodes may behave arbitrarily.

use super::CLUSTER_NODES_MAX;

// ---- Byzantine agreement (Castro and Liskov, 1999 and 2002) ----------------------------------------

/// Maximum number of replicas in a group that tolerates Byzantine faults: certificates name them in 32 bits.
pub const BFT_REPLICAS_MAX: usize = 32;

const _: () = assert!(BFT_REPLICAS_MAX <= CLUSTER_NODES_MAX);
const _: () = assert!(BFT_REPLICAS_MAX <= u32::BITS as usize);

/// The highest view and sequence number accepted in a message, so that no replica can be made to overflow 64
/// bits.
pub const BFT_NUMBER_MAX: u64 = u64::MAX / 2;

/// Maximum size of a request.
pub const BFT_REQUEST_MAX_BYTES: usize = 64 * 1024;

/// Maximum number of requests in a batch, which has one sequence number.
pub const BFT_BATCH_MAX_REQUESTS: usize = 256;

/// Maximum size of the requests in a batch.
pub const BFT_BATCH_MAX_BYTES: usize = 128 * 1024;

/// Checkpoint interval, in sequence numbers (K).
pub const BFT_CHECKPOINT_EVERY: u64 = 32;

/// Distance between the low and the high watermark (L): replicas vote this far ahead of the last stable
/// checkpoint.
pub const BFT_WINDOW: u64 = 64;

/// Maximum configurable window: a new view carries claims and a certificate for each sequence number in it.
pub const BFT_WINDOW_MAX: u64 = 192;

/// Maximum number of batches that a primary has in flight; further requests wait for the next batch.
pub const BFT_IN_FLIGHT_MAX: u64 = 8;

/// Maximum number of pending requests at a replica; further ones are rejected.
pub const BFT_PENDING_MAX: usize = 4096;

/// Maximum number of pending requests that came from one other replica.
pub const BFT_PENDING_PER_PEER_MAX: usize = 512;

/// The timeouts of Byzantine consensus are given for a group of this many replicas.
pub const BFT_SPANS_REPLICAS: u64 = 4;

/// The timeouts of Byzantine consensus grow by their given length with this many further replicas, because
/// decisions then have more signatures.
pub const BFT_SPANS_DOUBLE_PER_REPLICAS: u64 = 21;

/// View change timeout: a replica leaves the view when its oldest request is not executed within this time.
pub const BFT_PROGRESS_TIMEOUT_MS: u64 = 600;

/// A replica whose own timers are late adds this multiple of its backoff to that timeout.
pub const BFT_VIEW_BACKOFFS: u64 = 3;

/// In a large group, the backoff is multiplied by this for the first decisions after a start. They take
/// several times as long as later ones, because the replicas compute the tables for each other's keys.
pub const BFT_COLD_FACTOR: u64 = 3;

/// A replica that has muted its primary leaves the view after the timeout divided by this.
pub const BFT_MUTED_TIMEOUT_SHARE: u64 = 6;

/// Time for a primary to respond after the network reported it gone, before its view is left.
pub const BFT_GONE_AFTER_MS: u64 = 50;

/// A request must be executed within this multiple of the timeout, whatever else makes progress, or the view
/// is left.
pub const BFT_STARVATION_FACTOR: u64 = 4;

/// A request that is not executed within this time is relayed to all replicas, so that they wait for it too.
pub const BFT_RELAY_AFTER_MS: u64 = 250;

/// The replicas take turns in relaying a pending request of another replica; this is the number of turns per
/// view change timeout.
pub const BFT_RELAY_TURNS_PER_TIMEOUT: u64 = 4;

/// The timeouts above double after each view without progress, at most this many times.
pub const BFT_TIMEOUT_DOUBLINGS_MAX: u32 = 6;

/// A primary that has a quorum keeps waiting for a fast quorum while the gap between two votes is no longer
/// than this.
pub const BFT_FAST_TIMEOUT_MS: u64 = 40;

/// A primary waits for a fast quorum for at most this multiple of [`BFT_FAST_TIMEOUT_MS`] in total.
pub const BFT_FAST_TIMEOUTS_MAX: u64 = 3;

/// Interval at which unanswered messages are sent again.
pub const BFT_RESEND_EVERY_MS: u64 = 200;

/// How long a replica that did not answer the primary is asked last, at least.
pub const BFT_DOUBT_MS: u64 = 5_000;

/// Delay before a decision is sent to replicas that do not wait for its result. Those that do get a head
/// start, which is enough to verify a quorum's signatures on a host that all share.
pub const BFT_TELL_AFTER_MS: u64 = 30;

/// Addition to that delay for each replica beyond [`BFT_SPANS_REPLICAS`].
pub const BFT_TELL_AFTER_MORE_MS: u64 = 4;

/// Interval at which a replica sends its status to one other replica, in turn.
pub const BFT_STATUS_EVERY_MS: u64 = 250;

/// The status interval grows by this factor once nothing was executed for long enough that each replica has
/// told every other: an idle machine sleeps.
pub const BFT_STATUS_CALM_FACTOR: u64 = 4;

/// A replica that lags behind asks another one when nothing arrives within this time.
pub const BFT_FETCH_WITHIN_MS: u64 = 200;

/// Maximum number of committed batches in the answer to one fetch request.
pub const BFT_FETCH_BATCHES_MAX: usize = 16;

/// Maximum size of the committed batches in the answer to one fetch request; a single larger batch is sent
/// alone.
pub const BFT_FETCH_MAX_BYTES: usize = 512 * 1024;

/// Number of verified certificates that a replica caches.
pub const BFT_VERIFIED_REMEMBERED: usize = 512;

/// Maximum number of messages that wait for the disk of a replica; further ones are dropped, and sent again
/// like lost ones.
pub const BFT_WITHHELD_MAX: usize = 4096;

/// Interval at which the rate limits of a peer are reset.
pub const BFT_ALLOWANCE_EVERY_MS: u64 = 100;

/// Maximum number of invalid signatures from a peer per interval; then the peer is muted.
pub const BFT_BAD_SIGNATURES_MAX: u32 = 8;

/// Maximum number of signatures verified per interval for messages of a peer that contain an invalid one: as
/// many as a certificate has.
pub const BFT_WASTED_CHECKS_MAX: u64 = BFT_REPLICAS_MAX as u64;

/// Maximum number of answers to requests of a peer per interval.
pub const BFT_ANSWERS_MAX: u32 = 32;

/// Maximum number of signatures verified before the other services of the node run; the rest of a message is
/// verified in the next turn. A turn costs a busy machine as much as some signatures do: with four, a
/// decision of 32 replicas on two cores took three times as long.
pub const BFT_CHECKS_PER_ITERATION: u64 = BFT_REPLICAS_MAX as u64 / 2;

/// While a batch is in flight, the primary waits at most this long for more requests.
pub const BFT_BATCH_DELAY_MS: u64 = 30;

/// How far the timestamp of a proposal may be from the clock of a replica that votes for it.
pub const BFT_CLOCK_TOLERANCE_MS: u64 = 10_000;

/// Founding groups of at least this size set memory aside for a table for each key.
pub const BFT_TABLES_FROM_REPLICAS: usize = 8;

/// In groups of at least this size, a few replicas verify decisions, and vouch for them to the others.
pub const BFT_VOUCHING_FROM_REPLICAS: u64 = 12;

/// Number of decisions that are vouched for together. The others learn them that much later.
pub const BFT_VOUCHED_EVERY: u64 = 4;

/// Maximum number of certificates that are vouched for together: those decisions, and a checkpoint.
pub const BFT_VOUCHED_MAX: usize = BFT_VOUCHED_EVERY as usize + 1;

/// Number of replicas besides the primary that get a repeated view change, and that help its sender.
pub const BFT_NEIGHBOURS: usize = 3;

/// Maximum number of queued incoming messages of a peer.
pub const BFT_INBOX_MESSAGES_MAX: usize = 128;

/// Maximum total size of the queued incoming messages of a peer, the last one not counted; further messages
/// are dropped. A primary sends all that it has in flight at once.
pub const BFT_INBOX_MAX_BYTES: usize = BFT_IN_FLIGHT_MAX as usize * BFT_BATCH_MAX_BYTES;

/// When the queued messages of all peers exceed this size, each peer may have only one queued.
pub const BFT_INBOX_ALL_MAX_BYTES: usize = 1024 * 1024;

const _: () = assert!(BFT_WINDOW >= 2 * BFT_CHECKPOINT_EVERY && BFT_WINDOW <= BFT_WINDOW_MAX);
const _: () = assert!(BFT_IN_FLIGHT_MAX <= BFT_CHECKPOINT_EVERY);
// Everything that a primary has in flight is sent to all at least once before anything is dropped.
const _: () = assert!(BFT_WITHHELD_MAX >= 4 * BFT_IN_FLIGHT_MAX as usize * BFT_REPLICAS_MAX);
const _: () = assert!(BFT_BATCH_MAX_BYTES >= BFT_REQUEST_MAX_BYTES);
const _: () = assert!(BFT_PENDING_MAX >= BFT_BATCH_MAX_REQUESTS);
// Faulty replicas alone cannot fill the list of pending requests.
const _: () = assert!(BFT_PENDING_PER_PEER_MAX * (BFT_REPLICAS_MAX / 4) <= BFT_PENDING_MAX);
// A lost message is sent again, and the request relayed to all, before any replica leaves a view.
const _: () = assert!(2 * BFT_RESEND_EVERY_MS < BFT_PROGRESS_TIMEOUT_MS);
const _: () = assert!(2 * BFT_RELAY_AFTER_MS < BFT_PROGRESS_TIMEOUT_MS);
// A replica that is told of a decision late does not ask for it first.
const _: () = assert!(BFT_TELL_AFTER_MS < BFT_RESEND_EVERY_MS);
// It is known whether there is a fast quorum before anything is sent again.
const _: () = assert!(BFT_FAST_TIMEOUTS_MAX * BFT_FAST_TIMEOUT_MS < BFT_RESEND_EVERY_MS);
// Faulty replicas that repeatedly stop answering cost less than half of the time.
const _: () = assert!(BFT_RESEND_EVERY_MS * 8 * 2 < BFT_DOUBT_MS);

// ---- Ledger -------------------------------------------------------------------------------------

/// Maximum size of an entry.
pub const LEDGER_ENTRY_MAX_BYTES: usize = 32 * 1024;

/// Maximum number of entries in a request, which has one signature of the gateway.
pub const LEDGER_REQUEST_MAX_ENTRIES: usize = 256;

/// Maximum total size of the entries in a request.
pub const LEDGER_REQUEST_MAX_BYTES: usize = 56 * 1024;

/// Maximum number of requests that a gateway has in flight; further entries wait, and are sent together.
pub const LEDGER_REQUESTS_IN_FLIGHT_MAX: usize = 4;

/// Maximum number of pending entries of a node's clients, and of waiting reads; further ones are rejected.
pub const LEDGER_WAITING_MAX: usize = 512;

/// Maximum number of requests in flight that clients of a node have signed themselves.
pub const LEDGER_SIGNED_IN_FLIGHT_MAX: usize = 8;

/// Maximum number of clients that sign their own requests. They are remembered for ever; clients that come
/// later are rejected.
pub const LEDGER_CLIENTS_MAX: usize = 1024;

/// An expiring request stays valid while so many others are executed, if it has the expiry that a node
/// offers.
pub const LEDGER_EXPIRY_AHEAD: u64 = 4_096;

/// How far ahead an expiry may be, and thus how many expiring requests the state has. The excess allows for a
/// node that is behind the one that has offered the expiry. This is part of the format.
pub const LEDGER_EXPIRY_AHEAD_MAX: u64 = 5_120;

/// Maximum number of blocks that a node fetches from another at once.
pub const LEDGER_FETCH_MAX_BLOCKS: u8 = 32;

/// Maximum total size of the blocks that a node fetches at once; a single larger block is sent alone.
pub const LEDGER_FETCH_MAX_BYTES: usize = 64 * 1024;

/// Maximum size of what replaces the pruned blocks: the state, and about 100 bytes for each replica of each
/// epoch.
pub const LEDGER_PREFIX_MAX_BYTES: usize = 1024 * 1024;

/// Maximum length of the text that says where the archive is.
pub const LEDGER_PLACE_MAX_BYTES: usize = 256;

/// Default number of entries in the response to a range query.
pub const LEDGER_PAGE_ENTRIES: u64 = 100;

/// Maximum number of entries in the response to a range query.
pub const LEDGER_PAGE_MAX_ENTRIES: u64 = 1_000;

/// The response to a range query gets no further entry once the text of its entries has this size.
pub const LEDGER_PAGE_BYTES: usize = 128 * 1024;

/// The memory of the index for searches on a node of 64 MiB, which is 20 bits for each of a million entries.
pub const LEDGER_LOOKUP_BYTES: usize = 2_560 * 1024;

/// How long a read waits for an entry that the node does not have yet.
pub const LEDGER_READ_WITHIN_MS: u64 = 2_000;

/// Interval at which `bft verify` reads and verifies the records of the ledger.
pub const LEDGER_VERIFY_EVERY_MS: u64 = 5;

const _: () = assert!(LEDGER_PREFIX_MAX_BYTES + 4096 <= super::ENTRY_PAYLOAD_MAX_BYTES);
const _: () = assert!(LEDGER_ENTRY_MAX_BYTES <= LEDGER_REQUEST_MAX_BYTES);
// A request has a length in front of each entry, a header and a signature.
const _: () = assert!(
    BFT_REQUEST_MAX_BYTES >= LEDGER_REQUEST_MAX_BYTES + 4 * LEDGER_REQUEST_MAX_ENTRIES + 128
);
