//! Nodes that are far apart.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::Condition;
use harness::wait;
use harness::workloads::{Roles, Workload};
use hostkit::clock;

use super::Latencies;
use crate::suite::migration::{Stream, nodes_of};
use crate::suite::require_guests;
use runner::World;

/// A timeout, a trial vote, a vote and two commits, with room for a split vote.
const ELECTION_ROUND_TRIPS_MAX: u32 = 20;

/// A cluster on three continents replaces its leader.
pub fn election(world: &mut World) -> Result<()> {
    let (cluster, round_trip_ms) = (world.boot(&[])?, 400);
    cluster.under(Condition::RoundTrip(round_trip_ms), 3, || {
        for _ in 0..3 {
            let Roles { leader, follower } = Roles::of(&cluster)?;
            cluster.control("kill", leader)?;
            let killed = clock::now();
            cluster.write(follower, "key", "after")?;
            let round_trips = killed.elapsed().as_millis() as u32 / u32::from(round_trip_ms);
            println!("the next write has succeeded after {round_trips} round trips");
            ensure!(round_trips <= ELECTION_ROUND_TRIPS_MAX, "that is too late");
            cluster.control("start", leader)?;
            cluster.expect(&[leader, follower], "key", "after")?;
        }
        Ok(())
    })
}

/// What an operator does with a nearby cluster works on three continents, too.
pub fn operations(world: &mut World) -> Result<()> {
    require_guests()?;
    let [backup, user] =
        ["backup", "user"].map(|name| world.folder.join(name).to_string_lossy().into_owned());
    let cluster = &world.boot(&["--memory", "128", "--trace", "100%"])?;
    cluster.under(Condition::RoundTrip(400), 3, || {
        cluster.run_guest("churn", "web", "-- 256 20")?;
        let away = nodes_of(cluster, 1, "web")?[0] % 3 + 1;
        let mut stream = Stream::open(cluster, away % 3 + 1, "web")?;
        stream.ask_around(|| cluster.run(&["migrate", "web", "--to", &away.to_string()]))?;
        ensure!(nodes_of(cluster, 1, "web")? == [away], "it has not moved");
        cluster.prints(&["trace"], &["migration"])?;
        cluster.append(2, "from afar")?;
        cluster.prints(&["backup", &backup], &["wrote and verified"])?;
        cluster.run(&["add"])?;
        cluster.expect(&[4], "settled", "yes")?;
        cluster.control("remove", 4)?;
        let Roles { leader, follower } = Roles::of(cluster)?;
        cluster.control("stop", leader)?;
        cluster.write(follower, "key", "after")?;
        cluster.control("start", leader)?;
        cluster.run(&["user", "add", "shop", "--keys", "shop:*", "--output", &user])?;
        cluster.run(&["secure", "--force"]).map(drop)
    })
}

/// Small writes pass the large ones of another client.
pub fn fairness(world: &mut World) -> Result<()> {
    let (cluster, span) = (world.boot(&[])?, Duration::from_secs(10));
    cluster.under(Condition::RoundTrip(40), 3, || {
        let node = Roles::of(&cluster)?.follower;
        let alone = Latencies::beside(&cluster, node, || wait::sleep(span / 5))?;
        let crowded = Latencies::beside(&cluster, node, || {
            let outcome = Workload::LargeWrites.run(&cluster, span)?;
            println!("{outcome:?}");
            ensure!(outcome.is_flawless(), "the large writes have failed");
            Ok(())
        })?;
        ensure!(crowded.percentile(99) <= 5 * alone.percentile(50), "small writes wait too long");
        Ok(())
    })
}
