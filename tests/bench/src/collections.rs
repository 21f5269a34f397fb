//! `scripts/bench collections`: adding a member to a large collection must cost little more than adding it to
//! a small one.
//!
//! The method is that of [`counts`](crate::counts).

use std::ops::Range;

use anyhow::{Result, anyhow};
use harness::TIMEOUT;
use harness::etcd::{Client, Request};
use redis::{Cmd, Connection};

use crate::Arguments;
use crate::counts::{GROUP, Meter, WRITE, call_all, emulated};
use crate::figures::Figures;
use crate::machines;

const SMALL: usize = 10;
const LARGE: usize = 100_000;
/// The large collection may cost this many times the instructions of the small one.
const RATIO_MAX: f64 = 1.5;
/// Members in each command that fills a collection.
const BATCH: usize = 1_000;
const MEMORY_MIB: u32 = 128;

/// A command that adds members, and one that removes them again.
#[derive(Clone, Copy)]
struct Kind {
    add: &'static str,
    remove: &'static str,
}

const KINDS: [Kind; 4] = [
    Kind { add: "HSET", remove: "HDEL" },
    Kind { add: "ZADD", remove: "ZREM" },
    Kind { add: "LPUSH", remove: "LPOP" },
    Kind { add: "SADD", remove: "SREM" },
];

/// Consecutive numbers give names and scores that are far apart.
fn scatter(number: usize) -> usize {
    number * 618_041 % 1_000_003
}

fn name(number: usize) -> String {
    format!("member:{:07}", scatter(number))
}

impl Kind {
    fn key(self, size: usize) -> String {
        format!("{}:{size:06}", self.add)
    }

    fn adding(self, size: usize, numbers: Range<usize>) -> Cmd {
        let mut command = redis::cmd(self.add);
        command.arg(self.key(size));
        for number in numbers {
            match self.add {
                "HSET" => command.arg(name(number)).arg(scatter(number)),
                "ZADD" => command.arg(scatter(number)).arg(name(number)),
                _ => command.arg(name(number)),
            };
        }
        command
    }

    fn removing(self, size: usize, numbers: Range<usize>) -> Cmd {
        let mut command = redis::cmd(self.remove);
        match self.remove {
            "LPOP" => command.arg(self.key(size)).arg(numbers.len()),
            _ => command.arg(self.key(size)).arg(Vec::from_iter(numbers.map(name))),
        };
        command
    }

    fn fill(self, size: usize, redis: &mut Connection) -> Result<()> {
        let mut batches = (0..size).step_by(BATCH).map(|first| first..size.min(first + BATCH));
        Ok(batches.try_for_each(|numbers| self.adding(size, numbers).exec(redis))?)
    }

    /// The instructions for a command that adds a new member. The members of each group are removed again.
    fn cost(
        self,
        size: usize,
        groups: usize,
        meter: &mut Meter,
        redis: &mut Connection,
    ) -> Result<f64> {
        let count = |group| {
            let numbers = size + group * GROUP..size + (group + 1) * GROUP;
            let mut additions = redis::pipe();
            for number in numbers.clone() {
                additions.add_command(self.adding(size, number..number + 1));
            }
            let count = meter.count(WRITE, || Ok(additions.exec(redis)?))?;
            meter.count(WRITE, || Ok(self.removing(size, numbers).exec(redis)?))?;
            Ok(count / GROUP as f64)
        };
        Ok(WRITE.typical(&(0..groups).map(count).collect::<Result<Vec<_>>>()?))
    }
}

/// All figures of `scripts/bench collections`. A ratio that is too high makes the benchmark fail.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    let groups = args.choose(20, 100);
    let conditions = format!(
        "instructions of 3 nodes of {MEMORY_MIB} MiB together, per new member of a collection of {SMALL} or \
         {LARGE}; the 25th percentile of {groups} groups of {GROUP} commands at the leader"
    );
    figures.condition("collections", conditions);
    machines::remove_all()?;
    let mut options = emulated(&args.image()?);
    options.memory_mib = Some(MEMORY_MIB);
    let mut meter = Meter::start(machines::prepare(machines::NAME, &options)?)?;
    let leader = machines::leader(&meter.cluster)?;
    let mut redis = meter.cluster.redis(leader)?;
    for kind in KINDS {
        [SMALL, LARGE].into_iter().try_for_each(|size| kind.fill(size, &mut redis))?;
    }
    compare(figures, "", groups, &mut meter, &mut redis)?;
    // From the first request of etcd's API on, the store keeps a history of all changes.
    let mut etcd = Client::connect(meter.cluster.etcd_port(leader), TIMEOUT)?;
    call_all(&mut etcd, &[Request::put(b"key", b"value")])?;
    compare(figures, "_with_etcd", groups, &mut meter, &mut redis)
}

fn compare(
    figures: &mut Figures,
    suffix: &str,
    groups: usize,
    meter: &mut Meter,
    redis: &mut Connection,
) -> Result<()> {
    for kind in KINDS {
        let name = kind.add.to_lowercase() + suffix;
        eprintln!("counting {name}");
        let small = kind.cost(SMALL, groups, meter, redis)?;
        let large = kind.cost(LARGE, groups, meter, redis)?;
        figures.add(&format!("instructions_per_small_{name}"), small.round(), "");
        figures.add(&format!("instructions_per_large_{name}"), large.round(), "");
        figures.add(&format!("large_to_small_{name}"), large / small, "x").at_most(RATIO_MAX);
        if large / small > RATIO_MAX {
            figures.fail(&name, &anyhow!("it costs too much more in a large collection"));
        }
    }
    Ok(())
}
