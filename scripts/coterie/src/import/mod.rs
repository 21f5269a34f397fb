//! `import`: copies the keys and leases of a running etcd, and compares the result.
//!
//! It keeps no state: each run writes what the cluster still lacks.

mod contents;
mod gateway;
mod leases;
mod report;
mod source;
mod target;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use hostkit::interrupt;

use crate::arguments::Output;
use contents::{
    Change, Contents, Differences, LEASE_COST, batches, cost, delete, put, transaction,
};
use gateway::{Gateway, Scan};
use leases::Keeper;
use report::{Meter, Outcome, Problem, Report};
use source::Source;
use target::Target;

/// A server may grant this many seconds for a shorter lease.
const LEASE_MIN_S: i64 = 2;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Only the keys that begin like this, and their leases
    #[arg(long)]
    prefix: Option<OsString>,
    /// Replace keys that have another value or lease in the cluster
    #[arg(long)]
    overwrite: bool,
    /// Delete the cluster's keys with the prefix that etcd lacks, also those of Redis and HTTP clients
    #[arg(long)]
    prune: bool,
    /// Only check whether the import is possible
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    source: source::Options,
    /// The etcd port of a node, for a remote cluster whose ports are forwarded
    #[arg(long, value_name = "ADDRESS:PORT")]
    to: Option<SocketAddr>,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(selected: &operations::Target, options: &Options) -> Result<ExitCode> {
    let source = Source::new(&options.source)?;
    let cluster = selected.open()?;
    let target = &Target::find(&*cluster, options.to)?;
    let prefix = options.prefix.as_deref().unwrap_or_default().as_encoded_bytes();
    interrupt::watch()?;
    let memory = target.memory(&*cluster)?;
    let free_bytes = memory.max.saturating_sub(memory.used);
    let report = &mut Report { free_bytes, ..Report::default() };
    let contents = &mut Contents::read(&source, prefix, memory.max, report)?;
    if report.needed_bytes <= memory.max {
        contents.read_leases(&source, report)?;
        if contents.exceeds_old_limits() && target::has_old_limits(&*cluster) {
            contents.check_old_limits(report);
            report.has_old_limits = true;
        }
        report.outcome = match memory.unordered.filter(|_| options.dry_run) {
            Some(keys) => {
                let freed_bytes = if options.prune && prefix.is_empty() { memory.used } else { 0 };
                check_alone(contents, keys as usize, freed_bytes, report)
            }
            None => Keeper::during(target, |keeper| {
                Import { options, contents, target, keeper, report }.run(&source)
            })?,
        };
    }
    report.print(options.output.is_json)
}

/// A dry run that does not read the cluster's keys, because that would order them for good.
fn check_alone(contents: &Contents, keys: usize, freed_bytes: u64, report: &mut Report) -> Outcome {
    let added_bytes = report.needed_bytes + contents.leases.len() as u64 * LEASE_COST;
    report.needed_bytes = added_bytes.saturating_sub(freed_bytes);
    report.written = contents.items.len();
    report.unchecked = keys;
    if report.problems.is_empty() && report.fits() { Outcome::Checked } else { Outcome::Refused }
}

struct Import<'a> {
    options: &'a Options,
    contents: &'a Contents,
    target: &'a Target,
    keeper: &'a Keeper<'a>,
    report: &'a mut Report,
}

impl<'a> Import<'a> {
    fn run(mut self, source: &dyn Gateway) -> Result<Outcome> {
        let plan = self.plan()?;
        if !self.report.problems.is_empty() || !self.report.fits() {
            return Ok(Outcome::Refused);
        } else if self.options.dry_run {
            return Ok(Outcome::Checked);
        }
        self.target.skip_past(self.report.revision)?;
        let copied = self.write(&plan).and_then(|()| self.verify());
        copied.map_err(|it| {
            anyhow!("{it:#}\nThe import is incomplete; the same command continues it.")
        })?;
        self.report.written = plan.changes.len();
        self.report.deleted = plan.extra.len();
        if !self.report.problems.is_empty() {
            return Ok(Outcome::Differs);
        }
        self.look_back(source).context("the copy is complete, but etcd may have changed since")?;
        // Their owners get the whole time to find the cluster.
        self.keeper.renew(|_| Duration::ZERO)?;
        Ok(if self.report.problems.is_empty() { Outcome::Imported } else { Outcome::SourceChanged })
    }

    /// Finds what is to be written and deleted, and reports what is in the way.
    fn plan(&mut self) -> Result<Differences<'a>> {
        let mut new_leases = self.contents.leases.len() as u64;
        // Leases come first, so that the keys which are found stay.
        for id in self.target.leases()? {
            let Some(&wanted_s) = self.contents.leases.get(&id) else { continue };
            new_leases = new_leases.saturating_sub(1);
            let is_other = |seconds: i64| seconds.max(LEASE_MIN_S) != wanted_s.max(LEASE_MIN_S);
            if self.target.granted_s(id)?.is_some_and(is_other) {
                self.report.note_lease(Problem::ExistingLeases, id);
            } else if !self.options.dry_run {
                self.keeper.adopt(id, wanted_s)?;
            }
        }
        let mut plan = self.contents.compare(self.target, Scan::Latest)?;
        for (item, _) in plan.changes.iter().filter(|it| it.1 != 0 && !self.options.overwrite) {
            self.report.note(Problem::ExistingKeys, &item.key);
        }
        if !self.options.prune {
            self.report.extra = std::mem::take(&mut plan.extra).len();
            plan.extra_bytes = 0;
        }
        let added = plan.changes.iter().map(|it| cost(it.0)).sum::<u64>() + new_leases * LEASE_COST;
        self.report.needed_bytes = added.saturating_sub(plan.replaced_bytes + plan.extra_bytes);
        if self.options.dry_run {
            self.report.written = plan.changes.len();
            self.report.deleted = plan.extra.len();
        }
        Ok(plan)
    }

    /// A transaction that does nothing may be the repetition of one that has succeeded, so only
    /// [`Import::verify`] judges.
    fn write(&self, plan: &Differences<'_>) -> Result<()> {
        let steps = plan.extra.len() + plan.changes.len() + self.contents.leases.len();
        let mut meter = Meter::new("changes made", steps);
        let extra: Vec<_> = plan.extra.iter().map(|item| (item, item.modified)).collect();
        let (plain, mut leased): (Vec<Change<'_>>, _) =
            plan.changes.iter().partition(|(item, _)| item.lease == 0);
        for (changes, operation) in [(extra, delete as fn(&_) -> _), (plain, put)] {
            for batch in batches(&changes) {
                self.target.call("kv/txn", transaction(batch, operation))?;
                meter.add(batch.len());
            }
        }
        for (id, seconds) in &self.contents.leases {
            self.keeper.grant(*id, *seconds)?;
            meter.add(1);
        }
        // The oldest key holds a lock or wins an election, so each gets a revision of its own.
        leased.sort_by_key(|(item, _)| item.created);
        for change in leased {
            self.target.call("kv/txn", transaction(&[change], put))?;
            meter.add(1);
        }
        Ok(())
    }

    fn verify(&mut self) -> Result<()> {
        let Differences { changes, extra, .. } =
            self.contents.compare(self.target, Scan::Latest)?;
        let unwanted = extra.iter().filter(|_| self.options.prune);
        for item in changes.iter().map(|it| it.0).chain(unwanted) {
            self.report.note(Problem::DifferentKeys, &item.key);
        }
        let present = BTreeSet::from_iter(self.target.leases()?);
        for id in self.contents.leases.keys().filter(|id| !present.contains(id)) {
            self.report.note_lease(Problem::LostLeases, *id);
        }
        Ok(())
    }

    /// Reports what has changed in etcd since it was read.
    fn look_back(&mut self, source: &dyn Gateway) -> Result<()> {
        if source.count(&self.contents.prefix)?.revision == self.report.revision {
            return Ok(());
        }
        let Differences { changes, extra, .. } = self.contents.compare(source, Scan::Keys)?;
        extra.iter().for_each(|item| self.report.note(Problem::CreatedInSource, &item.key));
        for (item, revision) in changes {
            let kind =
                if revision == 0 { Problem::DeletedInSource } else { Problem::ChangedInSource };
            self.report.note(kind, &item.key);
        }
        Ok(())
    }
}
