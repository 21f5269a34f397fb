//! Pipelines in which reads and writes alternate.

use crate::harness::{Cluster, led, text};

fn settled() -> Cluster {
    let mut cluster = led(3);
    cluster.run(1);
    cluster
}

/// All commands are accepted before the first write is committed.
#[test]
fn each_read_sees_the_writes_before_it_and_none_behind_it() {
    for number in [1, 2] {
        let (mut cluster, mut expected) = (settled(), Vec::new());
        for value in 0..40 {
            cluster.pipeline(number, 1, &["GET k", &format!("SET k v{value}"), "GET k"]);
            let before = if value == 0 { "Nil".into() } else { format!("v{}", value - 1) };
            expected.extend([before, "Ok".into(), format!("v{value}")]);
        }
        cluster.run(20);
        assert_eq!(cluster.reply_texts(number), expected);
    }
}

/// The read arrives when the write before it is committed, but not applied on this node.
#[test]
fn a_read_sees_what_another_client_has_written_meanwhile() {
    let mut cluster = settled();
    assert!(cluster.submit(2, 1, "SET k own"));
    let applied = std::mem::replace(&mut cluster.node(2).applied, usize::MAX);
    cluster.run(10);
    assert_eq!(text(&cluster.ask(3, 1, "SET k other")), "Ok");
    assert!(cluster.submit(2, 1, "GET k") && cluster.submit(2, 1, "SET k later"));
    cluster.node(2).applied = applied;
    cluster.run(10);
    assert_eq!(cluster.reply_texts(2), ["Ok", "other", "Ok"]);
}

#[test]
fn a_read_fails_if_a_snapshot_contains_the_write_behind_it() {
    let mut cluster = settled();
    cluster.pipeline(2, 1, &["SET k 1", "GET k", "SET k 2", "GET k"]);
    let applied = std::mem::replace(&mut cluster.node(2).applied, usize::MAX);
    cluster.run(10);
    cluster.node(2).applied = applied;
    cluster.catch_up(2);
    cluster.run(10);
    let replies = cluster.reply_texts(2);
    assert!(replies[1].contains("nothing was read"), "{replies:?}");
    assert_eq!([&replies[0], &replies[2], &replies[3]], ["Ok", "Ok", "2"]);
}

/// A command's time limit starts when it is accepted, so it must not queue behind megabytes. Until the
/// cluster has shown that it is faster, 128 KiB start, and one more command waits.
#[test]
fn large_writes_wait_in_the_connection() {
    for (kib, at_once) in [(100, 3), (511, 2), (512, 1), (1_024, 1)] {
        let (mut cluster, set) = (settled(), format!("SET k {}", "v".repeat(kib * 1024)));
        let accepted = (0..30).take_while(|_| cluster.submit(2, 1, &set)).count();
        assert_eq!(accepted, at_once, "{kib} KiB");
        cluster.run(20);
        assert_eq!(cluster.reply_texts(2), vec!["Ok"; at_once]);
        assert!(cluster.submit(2, 1, &set));
    }
}
