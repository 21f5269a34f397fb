//! Commands that name their state machine, and commands that exceed the size of an entry.

use base::{Duration, LogIndex, NodeId, limits};
use raft::{Assembler, NamedCommand, ProposeError, StateMachineId};

use crate::cluster::Cluster;
use crate::steps::{SECOND, settled, settled_with};

const MACHINE: StateMachineId = StateMachineId(5);

fn propose(
    cluster: &mut Cluster,
    leader: NodeId,
    command: &[u8],
) -> Result<LogIndex, ProposeError> {
    cluster.call(leader, |raft, _| raft.propose_for(MACHINE, command)).map(|(index, _)| index)
}

/// The commands that the state machine of a member receives: their sizes, and the entries that complete them.
fn assembled(cluster: &Cluster, id: NodeId) -> Vec<(LogIndex, usize)> {
    let mut assembler = Assembler::default();
    let mut commands = Vec::new();
    for entry in &cluster.members[&id].applied {
        if let Some((machine, command)) = assembler.take(entry) {
            assert_eq!(machine, MACHINE);
            assert!(command.iter().all(|byte| usize::from(*byte) == command.len() % 251));
            commands.push((entry.index, command.len()));
        }
    }
    assert!(assembler.is_idle());
    commands
}

fn command(length: usize) -> Vec<u8> {
    vec![(length % 251) as u8; length]
}

#[test]
fn a_long_command_takes_several_entries_all_or_none() {
    const ROOM: usize =
        limits::NAMED_COMMAND_MAX_BYTES + 2 * limits::ENTRY_PAYLOAD_MAX_BYTES + 1_000;
    let (mut cluster, leader) = settled_with(3, 1, |config| config.uncommitted_max_bytes = ROOM);
    let first = cluster.raft(leader).last_index().next();
    let lengths = [0, NamedCommand::CONTENT_MAX_BYTES, limits::NAMED_COMMAND_MAX_BYTES];
    let ends = lengths.map(|length| propose(&mut cluster, leader, &command(length)).unwrap());
    assert_eq!(ends, [first, LogIndex(first.0 + 1), LogIndex(first.0 + 3)]);
    // There would be space for one part, but not for all of them.
    let last = cluster.raft(leader).last_index();
    let longest = command(limits::NAMED_COMMAND_MAX_BYTES);
    assert_eq!(propose(&mut cluster, leader, &longest), Err(ProposeError::Busy));
    let too_long = command(limits::NAMED_COMMAND_MAX_BYTES + 1);
    assert_eq!(propose(&mut cluster, leader, &too_long), Err(ProposeError::TooLarge));
    assert_eq!(cluster.raft(leader).last_index(), last);
    let other = cluster.others(leader)[0];
    let refused = propose(&mut cluster, other, b"").unwrap_err();
    assert_eq!(refused, ProposeError::NotLeader { leader: Some(leader) });
    cluster.run(SECOND);
    let expected: Vec<_> = ends.into_iter().zip(lengths).collect();
    for id in cluster.members.keys() {
        assert_eq!(assembled(&cluster, *id), expected, "node {id}");
    }
}

#[test]
fn what_can_never_fit_is_too_large() {
    let (mut cluster, leader) = settled_with(1, 2, |config| config.uncommitted_max_bytes = 1_000);
    assert_eq!(propose(&mut cluster, leader, &command(1_000)), Err(ProposeError::TooLarge));
    assert!(propose(&mut cluster, leader, &command(800)).is_ok());
}

/// The leader fails when others have received a part of its command: all members drop it.
#[test]
fn a_command_cut_by_a_leader_change_is_dropped_everywhere() {
    let (mut cluster, old) = settled(3, 3);
    let end = propose(&mut cluster, old, &command(2_000_000)).unwrap();
    let others = cluster.others(old);
    let begins = LogIndex(end.0 - 1);
    let most = |cluster: &mut Cluster| {
        others.iter().map(|id| cluster.raft(*id).last_index()).max().unwrap()
    };
    while most(&mut cluster) < begins {
        cluster.run(Duration::from_micros(10));
    }
    cluster.crash(old);
    cluster.blocked.extend(others.iter().map(|other| (old, *other)));
    assert!(most(&mut cluster) < end, "they have the beginning only");
    cluster.run(SECOND);
    cluster.blocked.clear();
    cluster.start(old);
    let new = cluster.leader().unwrap();
    let end = propose(&mut cluster, new, &command(2_000_000)).unwrap();
    cluster.run(SECOND);
    for id in cluster.members.keys() {
        assert_eq!(cluster.members[id].applied[begins.0 as usize - 1].index, begins);
        assert_eq!(assembled(&cluster, *id), [(end, 2_000_000)], "node {id}");
    }
}
