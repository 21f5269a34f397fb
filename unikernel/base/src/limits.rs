//! All limits of the system, grouped by what they affect, and the relations between them.
//!
//! Sizes are in bytes and durations in milliseconds; the unit is the last word of a name unless the limit is
//! a count. Tests cover each limit at, above and far above its value.

mod byzantine;
mod containers;
mod mesh;
mod network;
mod proxy;
mod sched;
mod tracing;
mod wasi;
mod wasm;

pub use byzantine::*;
pub use containers::*;
pub use mesh::*;
pub use network::*;
pub use proxy::*;
pub use sched::*;
pub use tracing::*;
pub use wasi::*;
pub use wasm::*;

// ---- Cluster ----------------------------------------------------------------------------------

/// The highest node ID: node I has the address `10.77.0.I`, and 255 is the broadcast address.
pub const NODE_ID_MAX: u16 = 254;

/// Maximum number of nodes in a cluster. The requirement is 32 voters; 64 leaves room for replacements.
pub const CLUSTER_NODES_MAX: usize = 64;

const _: () = assert!(CLUSTER_NODES_MAX <= NODE_ID_MAX as usize);

/// The highest term and log index accepted in a message. Nobody gets here by counting to the end of 64 bits,
/// so a message with a made-up number cannot make a node overflow.
pub const RAFT_NUMBER_MAX: u64 = u64::MAX / 2;

// ---- Raft timing (Raft, section 5.6: broadcast time << election timeout << time between failures) --

/// Heartbeat interval: the longest time between two messages of a leader to each follower.
pub const HEARTBEAT_MS: u64 = 50;

/// Lower bound of the randomized election timeout: a follower that hears from no leader for that long starts
/// an election.
pub const ELECTION_TIMEOUT_MIN_MS: u64 = 150;

/// Upper bound of the randomized election timeout.
pub const ELECTION_TIMEOUT_MAX_MS: u64 = 300;

// Two heartbeats in a row may be lost before a follower starts an election.
const _: () = assert!(ELECTION_TIMEOUT_MIN_MS > 2 * HEARTBEAT_MS);
const _: () = assert!(ELECTION_TIMEOUT_MAX_MS >= 2 * ELECTION_TIMEOUT_MIN_MS);

// ---- Raft log ---------------------------------------------------------------------------------

/// Maximum payload of a log entry: the largest value, its key and the command around them.
pub const ENTRY_PAYLOAD_MAX_BYTES: usize = VALUE_MAX_BYTES + 16 * 1024;

/// Maximum size of a command that names its state machine; it may span several entries. Members reassemble it
/// while they apply the entries, so changing this bound would change the state that results from the same
/// log.
pub const NAMED_COMMAND_MAX_BYTES: usize = 2 * 1024 * 1024;

/// Maximum payload of an append message; a single larger entry is sent alone.
pub const APPEND_BATCH_MAX_BYTES: usize = 64 * 1024;

/// Maximum number of entries in an append message.
pub const APPEND_BATCH_MAX_ENTRIES: usize = 512;

/// Maximum number of unacknowledged append messages per follower.
pub const APPEND_IN_FLIGHT_MAX: usize = 16;

/// Maximum payload of uncommitted entries in a leader's log; further proposals are rejected.
pub const UNCOMMITTED_MAX_BYTES: usize = 8 * 1024 * 1024;

/// Payload of recent entries that a node caches in memory; older ones are read from its disk.
pub const ENTRY_CACHE_MAX_BYTES: usize = 8 * 1024 * 1024;

/// Number of elections that `raft elections` remembers.
pub const ELECTIONS_REMEMBERED: usize = 64;

const _: () = assert!(UNCOMMITTED_MAX_BYTES >= 4 * ENTRY_PAYLOAD_MAX_BYTES);
// A leader accepts either all entries of a command or none.
const _: () = assert!(UNCOMMITTED_MAX_BYTES >= NAMED_COMMAND_MAX_BYTES + ENTRY_PAYLOAD_MAX_BYTES);
const _: () = assert!(ENTRY_CACHE_MAX_BYTES >= UNCOMMITTED_MAX_BYTES);

// ---- Raft, inside one member --------------------------------------------------------------------

/// Memory overhead of an entry beyond its payload. It counts wherever entries are measured in bytes, so that
/// many small entries are bounded like few large ones.
pub const ENTRY_OVERHEAD_BYTES: usize = 128;

/// Maximum size of unacknowledged entries per follower; a single larger message is sent alone.
pub const APPEND_IN_FLIGHT_MAX_BYTES: usize = 2 * 1024 * 1024;

/// Maximum number of entries applied at once, which bounds the work between two polls of the devices.
pub const APPLY_BATCH_MAX_ENTRIES: usize = 256;

/// Maximum size of entries applied at once; a single larger entry is applied alone.
pub const APPLY_BATCH_MAX_BYTES: usize = 256 * 1024;

/// Maximum number of pending reads of a member's clients, and of pending read requests at a leader.
pub const READS_WAITING_MAX: usize = 4096;

/// A read that is not confirmed within this time fails, and may be retried.
pub const READ_CONFIRM_WITHIN_MS: u64 = 500;

/// A leader steps down when its disk completes no write for this long: its followers do better without it.
pub const PERSIST_STALL_MAX_MS: u64 = 2_000;

/// Lower bound of the delay before a member that suspects the leader to be gone requests pre-votes.
pub const SUSPICION_DELAY_MIN_MS: u64 = 10;

/// The same if all members learn that at the same moment: the leader's machine is reported gone.
pub const SUSPICION_REPORTED_DELAY_MIN_MS: u64 = 1;

/// Upper bound of these delays.
pub const SUSPICION_DELAY_MAX_MS: u64 = 140;

/// Offset between the delays of two consecutive members, if the upper bound leaves room for all of them. The
/// first member is hardly ever late, so this leaves time for its request to reach the next one, even when all
/// share a host.
pub const SUSPICION_SLOT_MS: u64 = 4;

/// All but the first member wait this much longer for each voter beyond eight.
pub const SUSPICION_HEAD_START_US: u64 = 1_000;

const _: () = assert!(SUSPICION_DELAY_MIN_MS < SUSPICION_DELAY_MAX_MS);
const _: () = assert!(SUSPICION_DELAY_MAX_MS < ELECTION_TIMEOUT_MIN_MS);

/// In a group with at least this many voters a candidate first asks those that are known to support it …
pub const CANVASS_ALL_BELOW_VOTERS: usize = 8;

/// … and the others after this delay, if it has not been elected.
pub const CANVASS_REST_AFTER_MS: u64 = 50;

const _: () = assert!(CANVASS_REST_AFTER_MS < ELECTION_TIMEOUT_MIN_MS);

/// A leader is suspected to be gone after this many heartbeat intervals without a message, plus its usual
/// delay, so that one heartbeat may be lost.
pub const HEARTBEATS_AWAITED: u64 = 2;

/// Lower bound of the assumed delay of a leader's heartbeats: a machine has to wait for its processor now and
/// then.
pub const HEARTBEAT_LATENESS_FLOOR_MS: u64 = 10;

/// Number of heartbeats that a follower must have received from a leader before it may suspect it.
pub const HEARTBEATS_MEASURED_MIN: u32 = 8;

/// A member that is woken later than requested by more than this suspects nobody.
pub const OWN_LATENESS_MAX_MS: u64 = 10;

// The first member in rank must request pre-votes before the shortest election timeout, or a suspicion is
// useless.
const _: () = assert!(
    HEARTBEATS_AWAITED * HEARTBEAT_MS
        + HEARTBEAT_LATENESS_FLOOR_MS
        + SUSPICION_DELAY_MIN_MS
        + SUSPICION_SLOT_MS
        < ELECTION_TIMEOUT_MIN_MS
);

/// A node that is woken later than requested by more than this was paused, or its clock has jumped: timeouts
/// that expired meanwhile say nothing about other nodes. Shorter delays are common on a busy host, and nobody
/// is replaced within the shortest election timeout.
pub const TIME_JUMP_MIN_MS: u64 = ELECTION_TIMEOUT_MIN_MS;

/// A leader does without its majority for one longest election timeout per this many voters.
pub const QUORUM_VOTERS_PER_TIMEOUT: usize = 8;

/// Under overload, timeouts grow by this multiple of the longest recent delay …
pub const BACKOFF_FACTOR: u64 = 4;

/// … but by no more than this.
pub const BACKOFF_MAX_MS: u64 = 1_000;

/// Shorter delays are normal …
pub const BACKOFF_DELAY_MIN_MS: u64 = 15;

/// … and longer ones are pauses or partitions. Neither is a sign of overload.
pub const BACKOFF_DELAY_MAX_MS: u64 = 2_000;

/// A delay is remembered for at least this long, and less than twice as long.
pub const BACKOFF_PERIOD_MS: u64 = 5_000;

// Requests of clients outlive the replacement of a silent leader, also under overload.
const _: () = assert!(2 * (ELECTION_TIMEOUT_MAX_MS + BACKOFF_MAX_MS) < KV_ANSWER_WITHIN_MS);

/// Shortest interval at which a leader sends the commit index to followers that no client waits for.
pub const COMMIT_NOTICE_EVERY_MS: u64 = 10;

/// In a small group, a follower that no commit needs is sent entries at most this often …
pub const SPARE_BATCH_EVERY_MS: u64 = 25;

/// … unless they have this size.
pub const SPARE_BATCH_MAX_BYTES: u64 = 64 * 1024;

/// After split votes the upper bound of the election timeout grows by its width, up to this many times.
pub const ELECTION_BACKOFF_MAX: u64 = 4;

/// Maximum number of entries that a learner may lack to be promoted to a voter.
pub const PROMOTION_LAG_MAX_ENTRIES: u64 = 256;

/// Retry interval for joining the cluster and for removing a member.
pub const MEMBERS_ASK_EVERY_MS: u64 = 250;

/// Time limit for the answer to a request to remove a member.
pub const MEMBERS_ANSWER_WITHIN_MS: u64 = 3_000;

// A request outlives an election, and its sender keeps its guest link between two attempts.
const _: () = assert!(MEMBERS_ANSWER_WITHIN_MS > 4 * ELECTION_TIMEOUT_MAX_MS);
const _: () = assert!(MEMBERS_ASK_EVERY_MS < LINK_GUEST_SILENT_MS);

/// Maximum number of configurations whose entries are not applied yet; a leader creates no more.
pub const CONFIGURATIONS_REMEMBERED: usize = 32;

/// Maximum snapshot data per message.
pub const SNAPSHOT_PART_MAX_BYTES: usize = 64 * 1024;

/// Maximum number of unacknowledged snapshot chunks per follower.
pub const SNAPSHOT_PARTS_IN_FLIGHT_MAX: usize = 4;

/// Maximum encoded size of a configuration.
pub const CONFIGURATION_MAX_BYTES: usize = 1280;

/// What that leaves for the hosts of its members. Its five lists have their lengths, each member at most
/// twice, and the former members.
pub const CONFIGURATION_HOSTS_MAX_BYTES: usize =
    CONFIGURATION_MAX_BYTES - 2 * (5 + 2 * CLUSTER_NODES_MAX + NODE_ID_MAX as usize);

const _: () = assert!(CONFIGURATION_HOSTS_MAX_BYTES >= 7 * CLUSTER_NODES_MAX, "all addresses fit");

/// Maximum number of damaged entries that a member tracks; further ones are found again when they are read.
pub const DAMAGED_ENTRIES_MAX: usize = 1024;

/// Maximum number of damaged entries requested from a peer at once.
pub const REPAIR_ENTRIES_MAX: usize = 64;

/// Time limit for a peer to supply copies of damaged entries, before the next one is asked.
pub const REPAIR_ANSWER_WITHIN_MS: u64 = 100;

/// Retry interval when no peer had a copy.
pub const REPAIR_ROUND_MS: u64 = 1_000;

const _: () = assert!(REPAIR_ENTRIES_MAX <= APPEND_BATCH_MAX_ENTRIES);
const _: () = assert!(REPAIR_ANSWER_WITHIN_MS < REPAIR_ROUND_MS);

/// Safety margin of a lease: it is shorter than the promise that it rests on by this much, per shortest
/// election timeout.
pub const LEASE_DRIFT_MAX_MS: u64 = 15;

/// Maximum clock drift of a node that uses leases, in percent, in either direction.
pub const LEASE_CLOCK_ERROR_MAX_PERCENT: u64 = 5;

// The lease of the slowest clock ends before the promise of the fastest clock does; one percent more would be
// too much.
const _: () = assert!(is_lease_within_promise(LEASE_CLOCK_ERROR_MAX_PERCENT));
const _: () = assert!(!is_lease_within_promise(LEASE_CLOCK_ERROR_MAX_PERCENT + 1));

const fn is_lease_within_promise(error_percent: u64) -> bool {
    let lease_ms = ELECTION_TIMEOUT_MIN_MS - LEASE_DRIFT_MAX_MS;
    lease_ms * (100 + error_percent) <= ELECTION_TIMEOUT_MIN_MS * (100 - error_percent)
}

/// Maximum number of heartbeats without a majority's answer that a leader with leases remembers.
pub const LEASE_ROUNDS_REMEMBERED: usize = 64;

/// A leader that is not called for longer than this may have been paused, so its lease is no longer valid.
pub const CALL_GAP_MAX_MS: u64 = 120;

const _: () = assert!(LEASE_DRIFT_MAX_MS < ELECTION_TIMEOUT_MIN_MS);
// An idle leader is called for every heartbeat.
const _: () = assert!(CALL_GAP_MAX_MS > 2 * HEARTBEAT_MS);
const _: () = assert!(CALL_GAP_MAX_MS < ELECTION_TIMEOUT_MIN_MS);

/// The highest term accepted from others: a correct cluster never comes near it, and there is always a next
/// one.
pub const TERM_MAX: u64 = u64::MAX / 2;

const _: () = assert!(APPEND_IN_FLIGHT_MAX_BYTES >= ENTRY_PAYLOAD_MAX_BYTES + ENTRY_OVERHEAD_BYTES);
const _: () = assert!(UNCOMMITTED_MAX_BYTES >= APPEND_IN_FLIGHT_MAX_BYTES);
// A read must not time out before an election could have answered it.
const _: () = assert!(READ_CONFIRM_WITHIN_MS > ELECTION_TIMEOUT_MAX_MS);
// A stalled disk is not mistaken for a lost majority, and client requests outlive the change of leaders.
const _: () = assert!(PERSIST_STALL_MAX_MS > 2 * ELECTION_TIMEOUT_MAX_MS);
const _: () = assert!(PERSIST_STALL_MAX_MS + 2 * ELECTION_TIMEOUT_MAX_MS < KV_ANSWER_WITHIN_MS);

// ---- Node-to-node messages ----------------------------------------------------------------------

/// Maximum size of a message between nodes, without its headers: one entry of maximum size and its framing.
pub const MESSAGE_MAX_BYTES: usize = ENTRY_PAYLOAD_MAX_BYTES + 4 * 1024;

const _: () = assert!(MESSAGE_MAX_BYTES > SNAPSHOT_PART_MAX_BYTES + CONFIGURATION_MAX_BYTES + 64);
const _: () = assert!(ENTRY_PAYLOAD_MAX_BYTES > CONFIGURATION_MAX_BYTES);
const _: () =
    assert!(MESSAGE_MAX_BYTES > APPEND_BATCH_MAX_BYTES + 64 * APPEND_BATCH_MAX_ENTRIES / 32);

/// Maximum number of guest links, which are links to nodes that are not members: they are joining, leaving,
/// or were added by a configuration that this node does not have yet.
pub const LINK_GUESTS_MAX: usize = 16;

/// A guest link is closed when nothing was received for this long.
pub const LINK_GUEST_SILENT_MS: u64 = 5_000;

// Candidates and joining nodes send more often than that.
const _: () = assert!(LINK_GUEST_SILENT_MS > 4 * ELECTION_TIMEOUT_MAX_MS);

// A message holds a batch with its certificate, and also a new view: for each sequence number of the window
// two claims of each replica, a signature and a certificate.
const _: () = assert!(MESSAGE_MAX_BYTES > BFT_BATCH_MAX_BYTES + 4 * BFT_BATCH_MAX_REQUESTS + 4096);
const _: () = assert!(
    MESSAGE_MAX_BYTES
        > (BFT_WINDOW_MAX as usize + 1) * (64 + BFT_REPLICAS_MAX * (2 * 48 + 64) + 64)
);

// ---- Key-value service --------------------------------------------------------------------------

/// Maximum size of a key.
pub const KEY_MAX_BYTES: usize = 1024;

/// Maximum size of a value.
pub const VALUE_MAX_BYTES: usize = 1024 * 1024;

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

/// The same on the smallest machines: the longest write, and short ones beside it.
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
/// A write is retried one millisecond later for so many bytes of pending writes …
pub const KV_RETRY_BYTES_PER_MS: u64 = 1024;
/// … but at most this much later.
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
const _: () = assert!(KV_REPLY_MAX_BYTES > VALUE_MAX_BYTES);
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

// ---- Snapshots ----------------------------------------------------------------------------------

/// Maximum size of a ledger state that a replica fetches from others. The maximum size of a snapshot of the
/// key-value store follows from the size of the disk.
pub const SNAPSHOT_MAX_BYTES: usize = 24 * 1024 * 1024;

/// Maximum size of the configuration in a snapshot.
pub const SNAPSHOT_CONFIGURATION_MAX_BYTES: usize = 1280;

const _: () = assert!(SNAPSHOT_CONFIGURATION_MAX_BYTES >= CONFIGURATION_MAX_BYTES);

/// Default number of entries between two snapshots; there are fewer when the disk is short of space.
pub const SNAPSHOT_ENTRIES: u64 = 100_000;

/// Maximum number of records of the requested kinds that the store lists after recovery: the latest ones.
pub const WANTED_RECORDS_MAX: usize = 1024;

// A snapshot holds everything that the first release can store, with a quarter for its encoding.
const _: () =
    assert!(SNAPSHOT_MAX_BYTES >= KV_FIRST_RELEASE_MAX_BYTES + KV_FIRST_RELEASE_MAX_BYTES / 4);

// ---- Damage -------------------------------------------------------------------------------------

/// Interval between two steps of the background scrub of the disk, so that it rarely wakes an idle node.
pub const SCRUB_EVERY_MS: u64 = 2_000;

/// Approximate number of bytes that a scrub step verifies: 128 KiB a second, so that 64 MiB take nine
/// minutes.
pub const SCRUB_STEP_MAX_BYTES: usize = 256 * 1024;

/// The least room for the data of a node, in MiB.
pub const DISK_MIB_MIN: u32 = 16;
