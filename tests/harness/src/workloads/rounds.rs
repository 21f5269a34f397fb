//! What each client of a workload does in one round.

use anyhow::{Context, Result, ensure};
use redis::{Connection, Value};

use super::{PATIENCE, Roles, SERVICE, Workload};
use crate::etcd::{self, Request, Watcher};
use crate::{Cluster, http, resp, threads};

const LARGE_WRITES: usize = 200;
const LARGE_WRITE_BYTES: usize = 20_000;
const WATCHERS: usize = 200;
const WATCHED_BYTES: usize = 50_000;
const MESSAGES: usize = 3_000;

/// Runs a round, and returns how many requests, messages or events it had.
pub(super) type Round = Box<dyn FnMut() -> Result<usize> + Send>;

/// Opens the connections of the client with this number.
pub(super) fn connect(
    workload: Workload,
    cluster: &Cluster,
    Roles { leader, follower }: Roles,
    client: usize,
) -> Result<Round> {
    let redis = |node| resp::connect(cluster.resp_port(node), PATIENCE);
    match workload {
        Workload::SmallWrites => {
            let (mut connection, key) =
                (redis([leader, follower][client % 2])?, client.to_string());
            Ok(Box::new(move || resp::set(&mut connection, &key, "value").map(|()| 1)))
        }
        Workload::LargeWrites => large_writes(cluster.etcd_port(follower)),
        Workload::Reads => {
            if client == 0 {
                resp::set(&mut redis(leader)?, "read", "value")?;
            }
            Ok(reads(redis(follower)?))
        }
        Workload::Watchers => watchers(cluster.etcd_port(follower)),
        Workload::PubSub => messages(redis(leader)?, redis(follower)?),
        Workload::Ledger => {
            let mut connection = redis(follower)?;
            Ok(Box::new(move || resp::append(&mut connection, "entry").map(|_| 1)))
        }
        Workload::Mesh => {
            let web = http::Client::new(cluster.mesh_port(follower), PATIENCE).with_host(SERVICE);
            Ok(Box::new(move || web.get("/")?.ok().map(|_| 1)))
        }
    }
}

fn large_writes(port: u16) -> Result<Round> {
    let mut client = etcd::Client::connect(port, PATIENCE)?;
    let put = |key| Request::put(format!("large/{key}").as_bytes(), &[b'v'; LARGE_WRITE_BYTES]);
    let puts: Vec<_> = (0..LARGE_WRITES).map(put).collect();
    Ok(Box::new(move || {
        let replies = client.call_all(&puts)?.into_iter();
        let errors: Vec<_> = replies.filter_map(|reply| reply.message.err()).collect();
        ensure!(errors.is_empty(), "{} puts have failed: {:#}", errors.len(), errors[0]);
        Ok(LARGE_WRITES)
    }))
}

fn reads(mut connection: Connection) -> Round {
    Box::new(move || {
        let value = resp::get(&mut connection, "read")?;
        ensure!(value.as_deref() == Some("value"), "the value is {value:?}");
        Ok(1)
    })
}

fn watchers(port: u16) -> Result<Round> {
    let mut writer = etcd::Client::connect(port, PATIENCE)?;
    let mut watchers = threads::map(0..WATCHERS, |_| Watcher::new(port, b"watched", PATIENCE))?;
    let mut round = 0_u8;
    Ok(Box::new(move || {
        round = round.wrapping_add(1);
        let value = vec![round; WATCHED_BYTES];
        let receive = |watcher: &mut Watcher, _: &_| {
            ensure!(watcher.next_value()? == value, "a watcher has got another value");
            Ok(())
        };
        let put = || writer.call_all(&[Request::put(b"watched", &value)])?.remove(0).message;
        threads::during(&mut watchers, receive, put).map(|_| WATCHERS)
    }))
}

fn messages(mut publisher: Connection, mut subscriber: Connection) -> Result<Round> {
    let message = |number| format!("{number:050}");
    redis::cmd("SUBSCRIBE").arg("channel").exec(&mut subscriber)?;
    let mut pipeline = redis::pipe();
    for number in 0..MESSAGES {
        pipeline.publish("channel", message(number));
    }
    Ok(Box::new(move || {
        let receive = |subscriber: &mut Connection, _: &_| {
            for number in 0..MESSAGES {
                let pushed: Value = subscriber
                    .recv_response()
                    .with_context(|| format!("{number} of {MESSAGES} messages have arrived"))?;
                let (_, _, text): (String, String, String) = redis::from_redis_value(pushed)?;
                ensure!(text == message(number), "message {number} is lost");
            }
            Ok(())
        };
        threads::during([&mut subscriber], receive, || Ok(pipeline.exec(&mut publisher)?))?;
        Ok(MESSAGES)
    }))
}
