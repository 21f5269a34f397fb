//! Founders with empty disks, which may be new or rebuilt.

use kv::Reply;
use replica::admission::{AdmissionState, Founding};
use service::testing::Disk;

use super::group::Group;
use crate::Settings;

const UNANIMOUS: &str = "coterie.founding=unanimous";
const ON_COMMAND: &str = "coterie.founding=command";
/// Several times as long as a start waits for silent members.
const LONG_MS: u64 = 4_000;

fn started(settings: &'static str, nodes: &[u16]) -> Group {
    let mut group = Group::switched_off(settings);
    nodes.iter().for_each(|id| group.start(*id));
    group.pass_ms(1_500);
    group
}

/// A cluster that has acknowledged a write. All nodes are off.
fn used(settings: &'static str) -> Group {
    let mut group = started(settings, &[1, 2, 3]);
    assert!(group.shell(1, "raft found").contains("the cluster is founded"));
    group.pass_ms(1_500);
    assert_eq!(group.execute(2, &["SET", "key", "value"]), Reply::Ok);
    (1..=3).for_each(|id| group.kill(id));
    group
}

fn rebuild(group: &mut Group, nodes: &[u16]) {
    nodes.iter().for_each(|id| group.start_on(*id, &Disk::default()));
    group.pass_ms(LONG_MS);
}

#[test]
fn a_rebuilt_majority_waits_and_is_rejected_when_the_survivor_returns() {
    for settings in [UNANIMOUS, ON_COMMAND] {
        let mut group = used(settings);
        rebuild(&mut group, &[1, 2]);
        assert!(group.shell(1, "raft found").contains("waits for node 3"));
        // A second start finds a formatted disk.
        [1, 2].into_iter().for_each(|id| group.start(id));
        group.pass_ms(LONG_MS);
        assert_eq!((group.admission(1), group.leader()), (AdmissionState::Pending, None));
        assert!(group.shell(2, "raft status").contains("its disk is empty"));
        group.start(3);
        group.pass_ms(LONG_MS);
        assert_eq!([1, 2].map(|id| group.admission(id)), [AdmissionState::Denied; 2]);
        assert!(group.shell(1, "raft found").contains("has lost state"));
        assert_eq!(group.leader(), None);
    }
}

#[test]
fn without_the_rule_a_rebuilt_majority_founds_a_second_cluster() {
    let mut group = used("coterie.founding=majority");
    rebuild(&mut group, &[1, 2]);
    assert_eq!(group.execute(1, &["GET", "key"]), Reply::Nil);
}

#[test]
fn founders_that_are_all_rebuilt_wait_for_the_command() {
    let mut group = used(ON_COMMAND);
    rebuild(&mut group, &[1, 2, 3]);
    assert_eq!(group.leader(), None);
    assert!(group.shell(3, "raft status").contains("'raft found'"));
}

#[test]
fn a_cluster_begins_when_its_last_founder_comes() {
    let mut group = started(UNANIMOUS, &[1, 2]);
    group.pass_ms(LONG_MS);
    assert_eq!(group.leader(), None);
    group.start(3);
    group.pass_ms(1_000);
    assert_eq!(group.execute(3, &["SET", "key", "value"]), Reply::Ok);
}

#[test]
fn a_founder_that_has_missed_the_founding_joins_through_one_member() {
    let mut group = started(ON_COMMAND, &[1, 2, 3]);
    group.kill(3);
    group.shell(1, "raft found");
    group.pass_ms(1_500);
    assert_eq!(group.execute(1, &["SET", "key", "value"]), Reply::Ok);
    group.kill(2);
    group.start(3);
    group.pass_ms(LONG_MS);
    assert_eq!(group.execute(3, &["GET", "key"]), Reply::Bulk("value".into()));
}

#[test]
fn a_founded_cluster_restarts_with_a_majority_and_without_a_command() {
    let mut group = used(ON_COMMAND);
    [1, 2].into_iter().for_each(|id| group.start(id));
    group.pass_ms(LONG_MS);
    assert_eq!(group.execute(1, &["GET", "key"]), Reply::Bulk("value".into()));
}

#[test]
fn the_files_of_earlier_exports_need_all_founders() {
    let rule = |words: &str| {
        Settings::parse(&format!("coterie.id=1 coterie.cluster=1 {words}")).unwrap().founding_rule()
    };
    assert_eq!(rule("coterie.network=dhcp coterie.peers=1@a,2@b"), Founding::Unanimous);
    assert_eq!(rule("coterie.peers=1,2"), Founding::Majority);
    assert_eq!(rule("coterie.join=2 coterie.founding=command"), Founding::Majority);
}
