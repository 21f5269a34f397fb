//! The entries of the log.

use alloc::rc::Rc;
use alloc::vec::Vec;

use base::LogIndex;
use base::codec::{Codec, DecodeError, Decoded, Reader, Writer, choice, ensure};
use base::limits::{SCHED_BATCH_MAX, SCHED_COMMAND_MAX_BYTES};
use crypto::Digest;

use super::{Cause, Ending, Exit, Measurement, Phase, Reason, Spot};
use crate::encoding;
use crate::spec::{Group, Settings, Specification};
use crate::{Epoch, Name, NodeKey, Profile, ReplicaId};

/// A change to the state. Those before `Join` come from users, and the others from the nodes themselves.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
#[expect(clippy::large_enum_variant, reason = "commands are encoded, not stored")]
pub enum Command {
    /// Starts to copy an image that a node has stored. It gets the name when enough nodes hold it.
    /// `members` is the size of the cluster, whose nodes may not have joined yet.
    PutImage { name: Name, digest: Digest, size_bytes: u32, members: u16 },
    /// Starts to copy an image, as [`Command::PutImage`] does, whose translated code takes `code_bytes` of
    /// the memory for replicas.
    PutLargeImage { name: Name, digest: Digest, size_bytes: u32, members: u16, code_bytes: u32 },
    /// Removes a name. The image stays while another name or a container uses it.
    DeleteImage { name: Name },
    /// Creates, scales or updates a container.
    PutContainer { name: Name, specification: Specification },
    /// Changes only the wanted number of replicas.
    Scale { name: Name, replicas: u16 },
    /// Restarts the replica with this number where it is, or else all in a rolling update. Replicas that
    /// have ended for good run again.
    Restart { name: Name, number: Option<u16> },
    /// Updates a container to what it ran in the revision with this number.
    RollBack { name: Name, revision: u32 },
    /// Drains all replicas of a container, and then forgets it.
    DeleteContainer { name: Name },
    /// Creates or changes a group. Replicas that have a node keep it, until the controller moves them.
    PutGroup { name: Name, group: Group },
    /// Removes a group that nothing refers to.
    DeleteGroup { name: Name },
    /// Changes the settings of the cluster.
    Configure { settings: Settings },
    /// Begins or ends the draining of a node: it gets no replicas, and the controller moves its own away.
    Cordon { node: NodeKey, is_cordoned: bool },
    /// Begins a migration.
    Migrate { replica: ReplicaId, to: Spot },
    /// Begins a session of a node, if its last one is `previous` (0 for none). That one ends.
    Join { node: NodeKey, boot: u64, previous: LogIndex, profile: Rc<Profile> },
    /// Follows the expired session `previous` of the same start. The node has kept these replicas running,
    /// and gets back those that have no successor.
    Rejoin { node: NodeKey, previous: LogIndex, kept: Vec<Epoch> },
    /// Does nothing but enable [extensions](Command::extension).
    Extend,
    /// Does nothing but enable the [latest extensions](Command::latest_extension).
    KeepRevisions,
    /// Removes an image that only previous revisions use, because an upload needs its room.
    ReleaseImage { digest: Digest },
    /// What a node runs and which images it holds, compared with the state at index `view`.
    Report {
        node: NodeKey,
        session: LogIndex,
        view: LogIndex,
        replicas: Vec<Observation>,
        images: Vec<(Digest, bool)>,
    },
    /// Ends migrations, by their epochs. Either side can give one up, and the target can commit it.
    Conclude { node: NodeKey, session: LogIndex, endings: Vec<(Epoch, Ending)> },
    /// Adds the figures of its source to a migration that was committed.
    Measure { epoch: Epoch, measurement: Measurement },
    /// Begins the term of a leader, if the last one is `previous` (0 for none).
    Lead { node: NodeKey, boot: u64, previous: LogIndex },
    /// Ends these sessions, whose leases have run out.
    Expire { term: LogIndex, sessions: Vec<(NodeKey, LogIndex)> },
    /// What the controller has decided from the state at index `view`. Steps that are out of date are
    /// skipped, and in an atomic plan all others with them.
    Plan { term: LogIndex, view: LogIndex, steps: Vec<Step>, is_atomic: bool },
}

choice!(Command {
    0 => PutImage { name, digest, size_bytes, members },
    1 => DeleteImage { name },
    2 => PutContainer { name, specification },
    3 => DeleteContainer { name },
    4 => Join { node, boot, previous, profile },
    5 => Report { node, session, view, replicas, images },
    6 => Lead { node, boot, previous },
    7 => Expire { term, sessions },
    8 => Plan { term, view, steps, is_atomic },
    9 => PutGroup { name, group },
    10 => DeleteGroup { name },
    11 => Configure { settings },
    12 => Cordon { node, is_cordoned },
    13 => Migrate { replica, to },
    14 => Conclude { node, session, endings },
    15 => Measure { epoch, measurement },
    16 => Extend,
    17 => PutLargeImage { name, digest, size_bytes, members, code_bytes },
    18 => Scale { name, replicas },
    19 => Restart { name, number },
    20 => Rejoin { node, previous, kept },
    21 => KeepRevisions,
    22 => RollBack { name, revision },
    23 => ReleaseImage { digest },
});

/// A decision of the controller.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Step {
    /// Creates a replica of the container's target revision. One that leaves a group below its minimum needs
    /// an atomic plan that places the others too.
    Place { replica: ReplicaId, spot: Spot },
    /// Creates a replica of the container's target revision, in room that other replicas are leaving.
    Nominate { replica: ReplicaId, spot: Spot },
    /// Creates a reservation. To use it, an atomic plan drains it and places a replica.
    Reserve { replica: ReplicaId, spot: Spot },
    /// Begins a migration.
    Move { replica: ReplicaId, to: Spot, reason: Reason },
    /// Drains a replica that is still wanted, if [`super::State::may_evict`] holds.
    Evict { replica: ReplicaId, reason: Reason },
    /// Tells the owner to drain and stop a replica. One that is dormant or has ended is removed at once.
    Drain { replica: ReplicaId },
    /// Ends an update whose replicas are all healthy.
    Promote { container: Name },
    /// Ends an update whose deadline has passed, or whose replicas keep failing.
    RollBack { container: Name, cause: Cause },
    /// Begins a run of a job whose time has come.
    Launch { container: Name },
    /// Tells a node to fetch an image.
    Copy { digest: Digest, node: NodeKey },
    /// Gives up the upload to this name, whose deadline has passed.
    Abandon { name: Name },
    /// Removes an image that has no name, and that no container runs.
    Collect { digest: Digest },
    /// Removes a node that has no lease and has left the cluster.
    Forget { node: NodeKey },
}

choice!(Step {
    0 => Place { replica, spot },
    1 => Drain { replica },
    2 => Promote { container },
    3 => RollBack { container, cause },
    4 => Copy { digest, node },
    5 => Abandon { name },
    6 => Collect { digest },
    7 => Forget { node },
    8 => Nominate { replica, spot },
    9 => Reserve { replica, spot },
    10 => Move { replica, to, reason },
    11 => Evict { replica, reason },
    12 => Launch { container },
});

/// What an owner says about a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Observation {
    /// Which one it is.
    pub epoch: Epoch,
    /// Its phase, or `None` if it was told to drain and has stopped.
    pub phase: Option<Phase>,
    /// How often its program was started again.
    pub restarts: u32,
    /// How its program has last ended.
    pub last_exit: Option<Exit>,
    /// Whether it is the first of its container to wait for connections.
    pub has_listened: bool,
}

impl Observation {
    /// The observation of a program that has never ended.
    pub fn of(epoch: Epoch, phase: Option<Phase>) -> Observation {
        Observation { epoch, phase, restarts: 0, last_exit: None, has_listened: false }
    }
}

/// `has_listened` is an extension, and shares a byte with the tag of `phase`.
impl Codec for Observation {
    fn write(&self, writer: &mut Writer<'_>) {
        writer
            .u64(self.epoch.0)
            .u8(u8::from(self.has_listened) << 1 | u8::from(self.phase.is_some()));
        if let Some(phase) = &self.phase {
            phase.write(writer);
        }
        self.last_exit.write(writer.u32(self.restarts));
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Observation> {
        let epoch = Epoch(reader.u64()?);
        let flags = reader.u8()?;
        ensure(flags < 4)?;
        let phase = if flags & 1 == 1 { Some(Phase::read(reader)?) } else { None };
        let restarts = reader.u32()?;
        let last_exit = Codec::read(reader)?;
        Ok(Observation { epoch, phase, restarts, last_exit, has_listened: flags >= 2 })
    }
}

impl Command {
    /// Names an image. `code_bytes` is what its code borrows from the store, or 0 if it borrows nothing.
    pub fn put_image(
        name: Name,
        digest: Digest,
        size_bytes: u32,
        members: u16,
        code_bytes: u32,
    ) -> Command {
        match code_bytes {
            0 => Command::PutImage { name, digest, size_bytes, members },
            _ => Command::PutLargeImage { name, digest, size_bytes, members, code_bytes },
        }
    }

    /// The bytes to propose.
    pub fn encode(&self) -> Vec<u8> {
        encoding::encode(self)
    }

    /// The inverse of [`Command::encode`].
    ///
    /// # Errors
    /// If the bytes are malformed, too long, or of another version.
    pub fn decode(bytes: &[u8]) -> Result<Command, DecodeError> {
        ensure(bytes.len() <= SCHED_COMMAND_MAX_BYTES)?;
        let command = encoding::decode(bytes)?;
        let longest_list = match &command {
            Command::Report { replicas, images, .. } => replicas.len().max(images.len()),
            Command::Expire { sessions, .. } => sessions.len(),
            Command::Conclude { endings, .. } => endings.len(),
            Command::Plan { steps, .. } => steps.len(),
            _ => 0,
        };
        ensure(longest_list <= SCHED_BATCH_MAX)?;
        Ok(command)
    }
}
