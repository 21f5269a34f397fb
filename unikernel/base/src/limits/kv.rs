//! Limits of the key-value service.

use super::{ELECTION_TIMEOUT_MAX_MS, ENTRY_PAYLOAD_MAX_BYTES, UNCOMMITTED_MAX_BYTES};

// ---- Key-value service --------------------------------------------------------------------------

/// Maximum size of a key.
pub const KEY_MAX_BYTES: usize = 1024;

/// Maximum size of a value.
pub const VALUE_MAX_BYTES: usize = 1024 * 1024;

/// Maximum size of a key in the store. Only etcd's clients see those above [`KEY_MAX_BYTES`].
pub const STORED_KEY_MAX_BYTES: usize = 8 * 1024;

/// Maximum size of a value in the store. Only etcd's clients write those above [`VALUE_MAX_BYTES`].
pub const STORED_VALUE_MAX_BYTES: usize = 1536 * 1024;

/// Maximum size of a request of an etcd client: the largest value, in a transaction that guards its key.
pub const ETCD_REQUEST_MAX_BYTES: usize = STORED_VALUE_MAX_BYTES + 4 * STORED_KEY_MAX_BYTES;

/// Maximum number of words in a command of the first release.
pub const KV_FIRST_RELEASE_WORDS_MAX: usize = 1024;

/// Each further word counts this much toward [`KV_COMMAND_MAX_BYTES`]: the memory that refers to it.
pub const KV_WORD_BYTES: usize = 32;

/// Number of empty words in a command of maximum size.
pub const COMMAND_WORDS_MAX: usize =
    KV_FIRST_RELEASE_WORDS_MAX + KV_COMMAND_MAX_BYTES / KV_WORD_BYTES;

/// Maximum size of all keys and values, overhead included, as counted by the first release. It applies until
/// the cluster has agreed on a limit that fits the memory of its members.
pub const KV_FIRST_RELEASE_MAX_BYTES: usize = 16 * 1024 * 1024;

/// Maximum number of pending writes per node; further ones wait in their connections.
pub const KV_WRITES_IN_FLIGHT_MAX: usize = 1024;

/// A request fails after this long without progress, on a LAN. Many clients give up after three seconds.
pub const KV_ANSWER_WITHIN_MS: u64 = 2_650;

// A request survives an election or two before the client sees an error.
const _: () = assert!(KV_ANSWER_WITHIN_MS >= 4 * ELECTION_TIMEOUT_MAX_MS);

/// Maximum number of services with a state machine on the replicated log.
pub const SERVICES_MAX: usize = 16;

/// Maximum size of the state of such a service. Snapshots contain it as a whole.
pub const SERVICE_STATE_MAX_BYTES: usize = 404 * 1024;

/// Maximum number of their commands that wait for the cluster to agree on a version; further ones fail.
pub const HELD_COMMANDS_MAX: usize = 64;

// ---- Key-value service, inside one node ---------------------------------------------------------

/// Maximum length of an inline command (Redis: `PROTO_INLINE_MAX_SIZE`); a longer one closes the connection.
pub const KV_INLINE_MAX_BYTES: usize = 64 * 1024;

/// Maximum size of all words of a command; a larger command is rejected and its bytes are discarded.
pub const KV_COMMAND_MAX_BYTES: usize = VALUE_MAX_BYTES + 8 * 1024;

/// Maximum number of pipelined commands per connection; further bytes wait in the TCP receive buffer.
pub const KV_PIPELINE_MAX: usize = 128;
/// A connection is not read from while its pending writes have this size, so that a busy cluster still
/// commits the last of them in time.
pub const KV_PIPELINE_WRITES_MAX_KIB: u16 = 512;

/// Maximum size of pending writes of a node's clients; further ones wait.
pub const KV_WRITES_IN_FLIGHT_MAX_BYTES: usize = 2_304 * 1024;

/// Maximum size of pending writes on the smallest machines: the longest write, and short ones beside it.
pub const KV_WRITES_IN_FLIGHT_MIN_BYTES: usize = ENTRY_PAYLOAD_MAX_BYTES + 64 * 1024;

/// Maximum size of a reply to a read (`MGET`); a command that would exceed it is rejected.
pub const KV_REPLY_MAX_BYTES: usize = 2 * 1024 * 1024;

/// A connection is not read from while its pending commands, and its replies that wait for an earlier one,
/// occupy more than this.
pub const KV_HELD_MAX_BYTES: usize = 256 * 1024;

/// Size of the reply data that is serialized at once per connection; other replies wait in a shorter form.
pub const KV_OUTPUT_BYTES: usize = 8 * 1024;

/// Minimum memory for incomplete commands and unsent replies of all connections together. When the budget is
/// exceeded, the connection that uses most is closed.
pub const KV_CLIENT_MEMORY_MIN_BYTES: usize = 5 * 1024 * 1024;

/// The smallest machine may give up so much of that for its data.
pub const KV_CLIENT_MEMORY_CEDED_MAX_BYTES: usize = 832 * 1024;

/// Client memory is considered short when less than this is free: a command of maximum size still fits, both
/// while it is received and as a pending write.
pub const KV_CLIENT_MEMORY_LEFT_BYTES: usize = 2 * KV_COMMAND_MAX_BYTES + 64 * 1024;

/// So much of it is never lent to a service.
pub const KV_CLIENT_MEMORY_KEPT_BYTES: usize = KV_CLIENT_MEMORY_LEFT_BYTES + 256 * 1024;

/// When client memory is short, a connection that uses some of it and neither sends nor receives for this
/// long is closed.
pub const KV_CLIENT_IDLE_MS: u64 = 5_000;

/// Retry interval for a write that the leader did not answer, and for a read that was not confirmed.
pub const KV_RETRY_AFTER_MS: u64 = 250;
/// A write is retried one millisecond later for this many bytes of pending writes.
pub const KV_RETRY_BYTES_PER_MS: u64 = 1024;
/// Pending writes delay the retry of a write by at most this much.
pub const KV_RETRY_EXTRA_MAX_MS: u64 = 1_000;

/// Retry interval after a temporary error (leader busy, no known leader).
pub const KV_REFUSED_RETRY_AFTER_MS: u64 = 20;

/// Minimum interval at which the leader advances the cluster's clock for expiring keys.
pub const KV_TICK_EVERY_MS: u64 = 20;

/// Maximum number of expired keys removed by one log entry; the others stay invisible until later entries
/// remove them.
pub const KV_EXPIRED_PER_ENTRY_MAX: usize = 256;

/// Maximum size of long replies that a session keeps for retried writes; of the others it only keeps that
/// they succeeded.
pub const KV_SESSION_REPLIES_MAX_BYTES: usize = 64 * 1024;

/// `KEYS` is rejected in a database with more keys than this; `SCAN` is not.
pub const KV_KEYS_LISTED_MAX: usize = 10_000;

/// `CLIENT LIST` ends with the line that reaches this length.
pub const KV_CLIENT_LIST_MAX_BYTES: usize = 256 * 1024;

/// Maximum number of channels and patterns of one client.
pub const KV_SUBSCRIPTIONS_MAX: usize = 8192;

/// Maximum work of a transaction, in lookups of a key. No node does anything else meanwhile.
pub const KV_TRANSACTION_COST_MAX: usize = 200_000;

/// Maximum number of keys that one `SCAN` visits, whatever its `COUNT`.
pub const KV_SCAN_COUNT_MAX: usize = 1_000;

/// Maximum number of byte comparisons for the pattern of one `KEYS` or `SCAN`.
pub const KV_PATTERN_STEPS_MAX: u64 = 4_000_000;

// A log entry holds a command of maximum size, with a length in front of each word and the header of the
// entry.
const _: () =
    assert!(ENTRY_PAYLOAD_MAX_BYTES >= KV_COMMAND_MAX_BYTES + 4 * KV_FIRST_RELEASE_WORDS_MAX + 128);
const _: () = assert!(COMMAND_WORDS_MAX <= u16::MAX as usize);
const _: () = assert!(KV_WRITES_IN_FLIGHT_MAX_BYTES >= 2 * ENTRY_PAYLOAD_MAX_BYTES);
const _: () = assert!(KV_WRITES_IN_FLIGHT_MAX_BYTES <= UNCOMMITTED_MAX_BYTES);
const _: () = assert!(KV_PIPELINE_MAX <= KV_WRITES_IN_FLIGHT_MAX);
const _: () = assert!(KV_REPLY_MAX_BYTES > ETCD_REQUEST_MAX_BYTES);
// The longest request fits beside a copy of the part that exceeds an entry.
const _: () = assert!(KV_CLIENT_MEMORY_LEFT_BYTES >= 2 * ETCD_REQUEST_MAX_BYTES - VALUE_MAX_BYTES);
const _: () = assert!(
    KV_CLIENT_MEMORY_MIN_BYTES - KV_CLIENT_MEMORY_CEDED_MAX_BYTES
        >= 2 * KV_CLIENT_MEMORY_LEFT_BYTES
);
// A request is retried several times before the client sees an error.
const _: () = assert!(KV_ANSWER_WITHIN_MS >= 8 * KV_RETRY_AFTER_MS);
const _: () = assert!(KV_ANSWER_WITHIN_MS >= 2 * (KV_RETRY_AFTER_MS + KV_RETRY_EXTRA_MAX_MS));
const _: () = assert!(KV_RETRY_AFTER_MS > 4 * KV_REFUSED_RETRY_AFTER_MS);
// Matching one pattern against one key never exhausts the budget, so a `SCAN` always makes progress.
const _: () = assert!(KV_PATTERN_STEPS_MAX > (KEY_MAX_BYTES * KEY_MAX_BYTES) as u64);
