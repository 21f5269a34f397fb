//! Readers that cannot keep up do not hold up writers. They get everything, or learn that they have not.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::etcd::{self, Request, Watcher};
use harness::workloads::Roles;
use harness::{TIMEOUT, threads};
use hostkit::clock;

use runner::World;

const MESSAGES: usize = 3_000;
const WATCHERS: usize = 200;
const VALUES: u8 = 12;
const VALUE_BYTES: usize = 300_000;
const IDLE_MAX: Duration = Duration::from_millis(base::limits::KV_CLIENT_IDLE_MS);

/// The node of a subscriber is paused while more is published than its link holds.
pub fn absent_subscriber(world: &mut World) -> Result<()> {
    let cluster = world.boot(&[])?;
    let Roles { leader, follower } = Roles::of(&cluster)?;
    let mut subscriber = cluster.redis(follower)?;
    redis::cmd("SUBSCRIBE").arg("channel").exec(&mut subscriber)?;
    let mut pipeline = redis::pipe();
    for number in 0..MESSAGES {
        pipeline.publish("channel", number);
    }
    cluster.control("pause", follower)?;
    let started = clock::now();
    pipeline.exec(&mut cluster.redis(leader)?)?;
    println!("publishing has taken {:?}", started.elapsed());
    cluster.control("resume", follower)?;

    for expected in 0..MESSAGES {
        match subscriber.recv_response()?.extract_error() {
            Ok(pushed) => {
                let (_, _, number): (String, String, usize) = redis::from_redis_value(pushed)?;
                ensure!(number == expected, "message {expected} is lost");
            }
            Err(error) => {
                ensure!(error.to_string().contains("disconnected"), "{error}");
                let counter = "coterie_exhausted_total{resource=\"published_messages\"}";
                ensure!(cluster.metric(leader, counter)? > 0, "the loss is not counted");
                break;
            }
        }
    }
    Ok(())
}

/// Watchers read nothing until far more is written than the node could hold for them.
pub fn slow_watchers(world: &mut World) -> Result<()> {
    let port = world.boot(&[])?.etcd_port(1);
    let watchers = threads::map(0..WATCHERS, |_| Watcher::new(port, b"key", 3 * TIMEOUT))?;
    let mut writer = etcd::Client::connect(port, TIMEOUT)?;
    for value in 0..VALUES {
        let started = clock::now();
        writer.call_all(&[Request::put(b"key", &vec![value; VALUE_BYTES])])?.remove(0).message?;
        ensure!(
            started.elapsed() < IDLE_MAX,
            "the writer has waited for the watchers to be dropped"
        );
    }
    let endings = threads::map(watchers, |mut watcher| {
        for expected in 0..VALUES {
            match watcher.next_value() {
                Ok(value) => ensure!(value.first() == Some(&expected), "event {expected} is lost"),
                Err(error) => return Ok(Some(format!("{error:#}"))),
            }
        }
        Ok(None)
    })?;
    let errors: Vec<_> = endings.into_iter().flatten().collect();
    println!("{} watches have ended with an error, such as {:?}", errors.len(), errors.first());
    let stalled = errors.iter().filter(|error| error.contains("in time")).count();
    ensure!(stalled == 0, "{stalled} watchers have got neither their events nor an error");
    Ok(())
}
