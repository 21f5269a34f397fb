//! Counts how often each fault and event occurred. A run proves nothing about faults that did not occur.

use std::fmt;
use std::ops::AddAssign;

/// What is counted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// Frames that nodes sent.
    FramesSent,
    /// Frames that were lost at random.
    FramesLost,
    /// Frames on links with additional latency.
    FramesDelayed,
    /// Frames that were duplicated.
    FramesDuplicated,
    /// Frames in which a bit was flipped.
    FramesCorrupted,
    /// Frames that were dropped because of a partition or a one-way block.
    FramesBlocked,
    /// Frames that arrived before one that was sent earlier on the same link.
    FramesOvertaking,
    /// Partitions of the nodes into two groups.
    Partitions,
    /// Partitions into two halves that are blocked in one direction only.
    OneWaySplits,
    /// Partitions with one node that can reach both sides.
    Bridges,
    /// Partial partitions in which each node can only reach its neighbors in a chain …
    Chains,
    /// … or in a ring.
    Rings,
    /// Partitions of one or a few nodes from all others.
    CutOffs,
    /// Links that were blocked in one direction.
    OneWayBlocks,
    /// Links that got additional latency.
    SlowWays,
    /// Nodes that were paused.
    Pauses,
    /// Leaders that were paused for longer than an election takes.
    LeadersAsleep,
    /// Pauses in which the clock was halted, too.
    ClocksHalted,
    /// Clocks that jumped forward.
    ClockLeaps,
    /// Pauses and clock jumps that nodes detected.
    TimeJumps,
    /// Leaders that were suspected because they were silent.
    Silences,
    /// Nodes that started with a wrong wall clock.
    CalendarsSet,
    /// Wall clocks that were set while their node ran.
    CalendarsStepped,
    /// Clock jumps that are too short to be detected.
    ClockTwitches,
    /// Suspensions of all machines.
    Suspensions,
    /// Locks that expired on time.
    LocksExpired,
    /// Machines that lost power.
    Crashes,
    /// Power failures that lost unflushed sectors.
    CrashesLosing,
    /// Power failures that tore unflushed sectors.
    CrashesTearing,
    /// Machines that were restarted.
    Restarts,
    /// Nodes that were started on an old copy of their disk …
    DisksRolledBack,
    /// … while the member that knew better was restarted as well.
    WitnessesRestarted,
    /// Members that were removed, and had a node added in their place.
    MembersReplaced,
    /// Completed flushes.
    Flushes,
    /// Flushes that took very long.
    SlowFlushes,
    /// Disks that hung for a while.
    DiskHangs,
    /// Disks that hung until their machine lost power.
    DisksLost,
    /// Leaders that stepped down because their disks hung.
    DiskStalls,
    /// Successful leadership transfers.
    HandOvers,
    /// Nodes that shut down or rebooted because they were ordered to.
    Stops,
    /// Terms that had a leader.
    Elections,
    /// Leaders that differ from the previous one.
    LeaderChanges,
    /// Logs that were truncated because they conflicted with the leader's log.
    Truncations,
    /// Requests for old entries from the disk.
    Fetches,
    /// Snapshots that nodes took of their own state.
    SnapshotsTaken,
    /// Snapshots from leaders that replaced a node's log.
    SnapshotsInstalled,
    /// Payloads in which a bit was flipped on disk.
    RottenPayloads,
    /// Payload sectors that were overwritten with random bytes.
    GarbledBodies,
    /// Headers that were damaged.
    RottenHeaders,
    /// Copies of headers that were damaged.
    RottenHeaderCopies,
    /// Copies of superblocks and hard states that were damaged.
    RottenFronts,
    /// Sectors of snapshots that were damaged.
    RottenSnapshots,
    /// Sectors whose last write was lost, though it was flushed.
    WritesLost,
    /// Sectors whose last write went to another sector instead.
    WritesMisdirected,
    /// Reads that returned the content of another sector, with valid checksums.
    ReadsMisdirected,
    /// Disk faults that were reverted because they would have destroyed the last copy of some data.
    FaultsUndone,
    /// Entries that nodes found damaged.
    EntriesDamaged,
    /// Damaged entries that nodes repaired from intact copies.
    EntriesRepaired,
    /// Damaged entries, and entries after them, that were discarded because they were proven not to be
    /// committed.
    EntriesVoid,
    /// States that were lost with a snapshot and recovered from another node.
    StatesRecalled,
    /// Writes that were committed again, and not executed again.
    WritesRepeated,
    /// Read requests that leaders answered under their lease.
    LeaseReads,
    /// Reads that were answered.
    Reads,
    /// Writes that were answered.
    Writes,
    /// Reads and writes of the example service, which has its own state machine. They are also counted above.
    ServiceCommands,
    /// Entries that were appended to the ledger.
    EntriesAppended,
    /// Clusters that were restored from a backup …
    BackupsRestored,
    /// … and those of them whose ledger continues an earlier one.
    LedgersContinued,
    /// Texts that the echo service returned over a connection between nodes.
    TextsEchoed,
    /// Long values that were read.
    LongValuesRead,
    /// Requests with an unknown outcome.
    Unknown,
    /// Requests that clients retried because the outcome was unknown.
    Retries,
    /// Slices of programs, each with random fuel.
    Slices,
    /// Programs that were replaced by their own snapshots …
    Restores,
    /// … while they waited for the store …
    RestoresInRequests,
    /// … or for a connection to a service.
    RestoresInOpens,
    /// Programs whose final state was compared with that after a single slice.
    EndingsCompared,
    /// Replicas that went on writing under another owner.
    Takeovers,
    /// Containers that were created or changed, each after an upload.
    Uploads,
    /// Those of the changes that began a rolling update.
    Updates,
    /// Containers that were deleted, with their images.
    Deletions,
    /// Complete logs of programs that were read.
    LogsRead,
    /// Complete pages that a program served through the mesh …
    PagesServed,
    /// … or fetched from another one for its client.
    PagesRelayed,
    /// Replicas that migrated because a user asked for it …
    MovedOnRequest,
    /// … because their node was drained …
    MovedByDrain,
    /// … because another one needed their room …
    MovedByPreemption,
    /// … or for the sake of the packing or of their group.
    MovedToImprove,
    /// Replicas that were stopped instead.
    Evictions,
    /// Migrations that were refused.
    MovesRefused,
    /// Migrations that ended with the session of their source or target …
    MovesLosingNode,
    /// … or with their program …
    MovesLosingProgram,
    /// … or by a timeout …
    MovesTimedOut,
    /// … or because the target did not take the state.
    MovesRejected,
    /// Power failures during a migration: of its source …
    SourcesCrashed,
    /// … of its target …
    TargetsCrashed,
    /// … and of the leader.
    LeadersCrashedInMoves,
    /// Connections that ended with all bytes, after their program had migrated …
    StreamsMoved,
    /// … with a connection of its own to another one.
    PipesMoved,
    /// Connections that a fault has cut.
    StreamsCut,
}

impl Kind {
    /// All kinds with their names, in the order of declaration.
    pub const ALL: [(Kind, &'static str); 100] = [
        (Kind::FramesSent, "frames sent"),
        (Kind::FramesLost, "frames lost"),
        (Kind::FramesDelayed, "frames delayed"),
        (Kind::FramesDuplicated, "frames duplicated"),
        (Kind::FramesCorrupted, "frames corrupted"),
        (Kind::FramesBlocked, "frames blocked"),
        (Kind::FramesOvertaking, "frames overtaking"),
        (Kind::Partitions, "partitions"),
        (Kind::OneWaySplits, "one-way splits"),
        (Kind::Bridges, "bridges"),
        (Kind::Chains, "chains"),
        (Kind::Rings, "rings"),
        (Kind::CutOffs, "nodes cut off"),
        (Kind::OneWayBlocks, "one-way blocks"),
        (Kind::SlowWays, "slow ways"),
        (Kind::Pauses, "pauses"),
        (Kind::LeadersAsleep, "pauses of leaders"),
        (Kind::ClocksHalted, "clocks halted in pauses"),
        (Kind::ClockLeaps, "clock leaps"),
        (Kind::TimeJumps, "time jumps noticed"),
        (Kind::Silences, "silences suspected"),
        (Kind::CalendarsSet, "calendars set"),
        (Kind::CalendarsStepped, "calendars stepped"),
        (Kind::ClockTwitches, "short clock leaps"),
        (Kind::Suspensions, "suspensions of all"),
        (Kind::LocksExpired, "locks expired"),
        (Kind::Crashes, "crashes"),
        (Kind::CrashesLosing, "crashes losing writes"),
        (Kind::CrashesTearing, "crashes tearing writes"),
        (Kind::Restarts, "restarts"),
        (Kind::DisksRolledBack, "disks rolled back"),
        (Kind::WitnessesRestarted, "witnesses restarted"),
        (Kind::MembersReplaced, "members replaced"),
        (Kind::Flushes, "flushes"),
        (Kind::SlowFlushes, "slow flushes"),
        (Kind::DiskHangs, "disk hangs"),
        (Kind::DisksLost, "disks lost"),
        (Kind::DiskStalls, "leaders stalled by disks"),
        (Kind::HandOvers, "leaders handing over"),
        (Kind::Stops, "planned stops"),
        (Kind::Elections, "elections"),
        (Kind::LeaderChanges, "leader changes"),
        (Kind::Truncations, "log truncations"),
        (Kind::Fetches, "fetches from disk"),
        (Kind::SnapshotsTaken, "snapshots taken"),
        (Kind::SnapshotsInstalled, "snapshots installed"),
        (Kind::RottenPayloads, "rotten payloads"),
        (Kind::GarbledBodies, "garbled bodies"),
        (Kind::RottenHeaders, "rotten headers"),
        (Kind::RottenHeaderCopies, "rotten header copies"),
        (Kind::RottenFronts, "rotten fronts"),
        (Kind::RottenSnapshots, "rotten snapshots"),
        (Kind::WritesLost, "flushed writes lost"),
        (Kind::WritesMisdirected, "writes misdirected"),
        (Kind::ReadsMisdirected, "reads misdirected"),
        (Kind::FaultsUndone, "disk faults undone"),
        (Kind::EntriesDamaged, "entries damaged"),
        (Kind::EntriesRepaired, "entries repaired"),
        (Kind::EntriesVoid, "entries void"),
        (Kind::StatesRecalled, "states recalled"),
        (Kind::WritesRepeated, "writes repeated"),
        (Kind::LeaseReads, "questions by lease"),
        (Kind::Reads, "reads answered"),
        (Kind::Writes, "writes answered"),
        (Kind::ServiceCommands, "service calls answered"),
        (Kind::EntriesAppended, "ledger entries"),
        (Kind::BackupsRestored, "backups restored"),
        (Kind::LedgersContinued, "ledgers continued"),
        (Kind::TextsEchoed, "texts echoed"),
        (Kind::LongValuesRead, "long values read"),
        (Kind::Unknown, "calls unknown"),
        (Kind::Retries, "client retries"),
        (Kind::Slices, "slices"),
        (Kind::Restores, "programs restored"),
        (Kind::RestoresInRequests, "restores in requests"),
        (Kind::RestoresInOpens, "restores in opens"),
        (Kind::EndingsCompared, "final states compared"),
        (Kind::Takeovers, "takeovers"),
        (Kind::Uploads, "containers put"),
        (Kind::Updates, "rolling updates"),
        (Kind::Deletions, "containers deleted"),
        (Kind::LogsRead, "logs read"),
        (Kind::PagesServed, "pages served"),
        (Kind::PagesRelayed, "pages relayed"),
        (Kind::MovedOnRequest, "moved on request"),
        (Kind::MovedByDrain, "moved by drains"),
        (Kind::MovedByPreemption, "moved by preemption"),
        (Kind::MovedToImprove, "moved to improve"),
        (Kind::Evictions, "evictions"),
        (Kind::MovesRefused, "moves refused"),
        (Kind::MovesLosingNode, "moves losing a node"),
        (Kind::MovesLosingProgram, "moves losing the program"),
        (Kind::MovesTimedOut, "moves timed out"),
        (Kind::MovesRejected, "moves rejected"),
        (Kind::SourcesCrashed, "sources crashed"),
        (Kind::TargetsCrashed, "targets crashed"),
        (Kind::LeadersCrashedInMoves, "leaders crashed in moves"),
        (Kind::StreamsMoved, "streams moved"),
        (Kind::PipesMoved, "pipes moved"),
        (Kind::StreamsCut, "streams cut"),
    ];
}

/// The counts of all kinds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Counts([u64; Kind::ALL.len()]);

impl Default for Counts {
    fn default() -> Counts {
        Counts([0; Kind::ALL.len()])
    }
}

impl Counts {
    /// Counts one occurrence.
    pub fn note(&mut self, kind: Kind) {
        self.add(kind, 1);
    }

    /// Counts this many occurrences.
    pub fn add(&mut self, kind: Kind, times: u64) {
        self.0[kind as usize] += times;
    }

    /// The number of occurrences.
    pub fn get(&self, kind: Kind) -> u64 {
        self.0[kind as usize]
    }

    /// The names of all kinds that did not occur.
    pub fn missing(&self) -> Vec<&'static str> {
        let never = Kind::ALL.into_iter().filter(|(kind, _)| self.get(*kind) == 0);
        never.map(|(_, name)| name).collect()
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        for (here, there) in self.0.iter_mut().zip(other.0) {
            *here += there;
        }
    }
}

/// Prints a table with two kinds per line.
impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for pair in Kind::ALL.chunks(2) {
            for (kind, name) in pair {
                write!(f, "  {name:<24}{:>12}", self.get(*kind))?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_its_place_and_what_is_missing_is_named() {
        let mut counts = Counts::default();
        for (position, (kind, _)) in Kind::ALL.into_iter().enumerate() {
            assert_eq!(kind as usize, position);
            counts.note(kind);
        }
        assert_eq!(counts.missing(), Vec::<&str>::new());
        let mut sum = Counts::default();
        sum.add(Kind::Reads, 2);
        sum += counts;
        assert_eq!((sum.get(Kind::Reads), sum.get(Kind::Retries)), (3, 1));
        let none = Counts::default();
        assert_eq!(none.missing().len(), Kind::ALL.len());
    }
}
