//! The faults and events that are counted.

use simkit::{FrameEvent, counters};

use crate::etcd::EtcdEvent;
use crate::mesh::MeshEvent;
use crate::queues::QueueEvent;

/// How often each kind of event occurred.
pub type Counts = simkit::Counts<Kind>;

counters! {
    /// What is counted.
    pub enum Kind {
        /// Frames between nodes.
        Frames(FrameEvent) in FrameEvent::all(),
        /// Partitions of the nodes into two groups.
        Partitions,
        /// Partitions into two halves that are blocked in one direction only.
        OneWaySplits,
        /// Partitions with one node that can reach both sides.
        Bridges,
        /// Partial partitions in which each node can only reach its neighbors in a chain.
        Chains,
        /// Partial partitions in which each node can only reach its neighbors in a ring.
        Rings,
        /// Partitions of one or a few nodes from all others.
        CutOffs,
        /// Links that were blocked in one direction.
        OneWayBlocks,
        /// Links that got additional latency.
        SlowLinks,
        /// Jobs that workers have run.
        Jobs,
        /// Workers that stood still with a job.
        WorkerStalls,
        /// Parcels between the processors of a node with shards.
        Parcels,
        /// Nodes that were paused.
        Pauses,
        /// Leaders that were paused for longer than an election takes.
        LeadersPaused,
        /// Pauses in which the clock was halted, too.
        ClocksHalted,
        /// Clocks that jumped forward.
        ClockJumps,
        /// Pauses and clock jumps that nodes detected.
        TimeJumps,
        /// Leaders that were suspected because they were silent.
        Silences,
        /// Nodes that started with a wrong wall clock.
        WallClocksWrong,
        /// Wall clocks that were set while their node ran.
        WallClocksStepped,
        /// Clock jumps that are too short to be detected.
        SmallClockJumps,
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
        /// Nodes that were started on an old copy of their disk.
        DisksRolledBack,
        /// Starts on an old copy of a disk during which the member that knew better was restarted as well.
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
        CorruptPayloads,
        /// Payload sectors that were overwritten with random bytes.
        GarbledBodies,
        /// Headers that were damaged.
        CorruptHeaders,
        /// Copies of headers that were damaged.
        CorruptHeaderCopies,
        /// Copies of superblocks and hard states that were damaged.
        CorruptFronts,
        /// Sectors of snapshots that were damaged.
        CorruptSnapshots,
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
        /// Damaged entries, and entries after them, that were discarded because they were proven not to
        /// be committed.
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
        /// Reads and writes of the example service, which has its own state machine. Also counted above.
        ServiceCommands,
        /// Entries that were appended to the ledger.
        EntriesAppended,
        /// Clusters that were restored from a backup.
        BackupsRestored,
        /// Restored clusters whose ledger continues an earlier one.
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
        /// Programs that were replaced by their own snapshots.
        Restores,
        /// Programs that were replaced by their own snapshots while they waited for the store.
        RestoresInRequests,
        /// Programs that were replaced by their own snapshots while they waited for a connection to a
        /// service.
        RestoresInOpens,
        /// Programs whose final state was compared with that after a single slice.
        EndingsCompared,
        /// Programs that were killed for failing their checks.
        CheckKills,
        /// Slices on a node without a lease.
        SlicesWithoutLease,
        /// Replicas that went on writing under another owner.
        Takeovers,
        /// Containers that were created or changed, each after an upload.
        Uploads,
        /// Changes of containers that began a rolling update.
        Updates,
        /// Containers that were deleted, with their images.
        Deletions,
        /// Complete logs of programs that were read.
        LogsRead,
        /// Complete pages that a program served through the mesh.
        PagesServed,
        /// Complete pages that a program fetched from another program for its client.
        PagesRelayed,
        /// Replicas that migrated because a user asked for it.
        MovedOnRequest,
        /// Replicas that migrated because their node was drained.
        MovedByDrain,
        /// Replicas that migrated because another replica needed their room.
        MovedByPreemption,
        /// Replicas that migrated for the sake of the packing or of their group.
        MovedToImprove,
        /// Replicas that were stopped instead.
        Evictions,
        /// Migrations that were refused.
        MovesRefused,
        /// Migrations that ended with the session of their source or target.
        MovesLosingNode,
        /// Migrations that ended with their program.
        MovesLosingProgram,
        /// Migrations that ended by a timeout.
        MovesTimedOut,
        /// Migrations that ended because the target did not take the state.
        MovesRejected,
        /// Power failures of the source during a migration.
        SourcesCrashed,
        /// Power failures of the target during a migration.
        TargetsCrashed,
        /// Power failures of the leader during a migration.
        LeadersCrashedInMoves,
        /// Connections that ended with all bytes, after their program had migrated.
        StreamsMoved,
        /// Connections that ended with all bytes, after their program had migrated with a connection of its
        /// own to another program.
        PipesMoved,
        /// Connections that a fault has cut.
        StreamsCut,
        /// What happens in runs with etcd clients.
        Etcd(EtcdEvent) in EtcdEvent::all(),
        /// What happens in runs with a job queue.
        Queues(QueueEvent) in QueueEvent::all(),
        /// Changes to the mesh, and requests through it.
        Mesh(MeshEvent) in MeshEvent::all(),
    }
}
