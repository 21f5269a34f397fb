//! A rolling upgrade from another image while clients write.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redis::Connection;

use super::boot;
use crate::bench::figures::{Figures, Target};
use crate::bench::machines;
use launcher::clock;
use launcher::cluster::state::Description;
use launcher::cluster::{client, launch};

const TIMEOUT: Duration = Duration::from_secs(5);
const CLIENTS: usize = 4;
/// How long the cluster may take to enable the new formats.
const ENABLED_WITHIN: Duration = Duration::from_secs(30);

pub(super) fn measure(image: &Path, figures: &mut Figures) -> anyhow::Result<()> {
    figures.condition("upgrade", format!("from {}, {CLIENTS} clients", image.display()));
    let old = boot(64, 256, Some(image.to_owned()))?;
    let new = Description { image: super::own_image()?, ..old.clone() };
    let is_over = AtomicBool::new(false);
    let written = std::thread::scope(|scope| {
        let start = |client| {
            let (old, is_over) = (&old, &is_over);
            scope.spawn(move || write(old, client, is_over))
        };
        let clients: Vec<_> = (0..CLIENTS).map(start).collect();
        let result = replace_all(&new);
        is_over.store(true, Ordering::Relaxed);
        let written: Vec<usize> = clients
            .into_iter()
            .map(|client| client.join().expect("writing does not panic"))
            .collect();
        result.map(|()| written)
    })?;
    let mut lost = 0;
    let mut connection = client::redis(new.resp_port(2), TIMEOUT)?;
    for (client, count) in written.iter().enumerate() {
        for number in 0..*count {
            let key = format!("{client}:{number}");
            let found: Option<usize> = redis::cmd("GET").arg(&key).query(&mut connection)?;
            lost += usize::from(found != Some(number));
        }
    }
    figures.add("upgrade_writes_acknowledged", written.iter().sum::<usize>() as f64, "", None);
    figures.add("upgrade_writes_lost", lost as f64, "", Some(Target::AtMost(0.0)));
    Ok(())
}

/// Writes one key after another, retrying each until it is acknowledged. Returns their number.
fn write(description: &Description, client: usize, is_over: &AtomicBool) -> usize {
    let connect = |number: usize| {
        client::redis(description.resp_port((number % 3) as u16 + 1), Duration::from_secs(1)).ok()
    };
    let (mut tries, mut written) = (client, 0);
    let mut connection = connect(tries);
    while !is_over.load(Ordering::Relaxed) {
        let set = |connection: &mut Connection| {
            let key = format!("{client}:{written}");
            redis::cmd("SET").arg(key).arg(written).query::<()>(connection).is_ok()
        };
        if connection.as_mut().is_some_and(set) {
            written += 1;
        } else {
            tries += 1;
            std::thread::sleep(Duration::from_millis(20));
            connection = connect(tries);
        }
    }
    written
}

fn replace_all(new: &Description) -> anyhow::Result<()> {
    for node in new.node_numbers() {
        launch::stop_node(node)?;
        machines::restart(new, node)?;
        eprintln!("upgraded node {node}");
    }
    let deadline = clock::now() + ENABLED_WITHIN;
    while !has_new_formats(new)? {
        anyhow::ensure!(clock::now() < deadline, "the new formats were not enabled");
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}

/// The first release always reports 16 MiB.
fn has_new_formats(description: &Description) -> anyhow::Result<bool> {
    let mut connection = client::redis(description.resp_port(1), TIMEOUT)?;
    let info: String = redis::cmd("INFO").arg("memory").query(&mut connection)?;
    Ok(!info.contains("maxmemory:16777216"))
}
