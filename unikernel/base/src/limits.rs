//! All limits of the system, grouped by what they affect, and the relations between them.
//!
//! Sizes are in bytes and durations in milliseconds; the unit is the last word of a name unless the limit is
//! a count. Tests cover each limit at, above and far above its value.

mod byzantine;
mod containers;
mod kv;
mod mesh;
mod network;
mod proxy;
mod sched;
mod tracing;
mod wasi;
mod wasm;

pub use byzantine::*;
pub use containers::*;
pub use kv::*;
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

/// The most processors that a node uses.
pub const PROCESSORS_MAX: usize = 64;

/// Maximum number of processors of a node that share the connections of the mesh.
pub const SHARDS_MAX: usize = 16;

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

/// Lower bound of the delay before a member requests pre-votes if the leader's machine is reported gone,
/// which all members learn at the same moment.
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

/// In a group with at least this many voters, a candidate first asks the voters that are known to support it.
pub const CANVASS_ALL_BELOW_VOTERS: usize = 8;

/// A candidate in a large group asks the remaining voters after this delay, if it has not been elected.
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

/// Under overload, timeouts grow by this multiple of the longest recent delay.
pub const BACKOFF_FACTOR: u64 = 4;

/// Under overload, timeouts grow by no more than this.
pub const BACKOFF_MAX_MS: u64 = 1_000;

/// Shorter delays are normal, and no sign of overload.
pub const BACKOFF_DELAY_MIN_MS: u64 = 15;

/// Longer delays are pauses or partitions, and no sign of overload.
pub const BACKOFF_DELAY_MAX_MS: u64 = 2_000;

/// A delay is remembered for at least this long, and less than twice as long.
pub const BACKOFF_PERIOD_MS: u64 = 5_000;

/// Shorter delays cannot cause an election, and an emulator causes them whenever it meets new code.
pub const BACKOFF_HARMLESS_MS: u64 = ELECTION_TIMEOUT_MIN_MS - HEARTBEAT_MS;

/// Delays below [`BACKOFF_HARMLESS_MS`] are only multiplied once they have recurred for this long.
pub const BACKOFF_LASTING_MS: u64 = 250;

/// Delays below [`BACKOFF_HARMLESS_MS`] are forgotten after this time without any delay.
pub const BACKOFF_CALM_MS: u64 = 2_000;

// Requests of clients outlive the replacement of a silent leader, also under overload.
const _: () = assert!(2 * (ELECTION_TIMEOUT_MAX_MS + BACKOFF_MAX_MS) < KV_ANSWER_WITHIN_MS);

/// Shortest interval at which a leader sends the commit index to followers that no client waits for.
pub const COMMIT_NOTICE_EVERY_MS: u64 = 10;

/// In a small group, a follower that no commit needs is sent entries at most this often.
pub const SPARE_BATCH_EVERY_MS: u64 = 25;

/// A follower that no commit needs is sent its entries early once they have this size.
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
