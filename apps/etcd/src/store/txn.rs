//! Executes an operation of the service KV: chooses its branches, checks them, and only then writes.

use alloc::vec::Vec;

use acl::Caller;
use base::limits;
use etcdapi::{delete_range_response, put_response, response_header, response_op, txn_response};
use keyspace::{CELL_BYTES, CellId, ENTRY_CELLS_MAX, Keys, LARGE_ENTRY_CELLS, Part};
use kv::KvMachine;
use protobuf::Encoder;

use super::lease::{self, KeyCheck};
use super::{WORK_MAX, has_wide_limits};
use crate::encode::{HEADER, Pair, nested, numbers};
use crate::error::Error;
use crate::request::{Compare, Operation, Put, Range, Target};
use crate::rights;

/// Maximum number of keys that a request deletes at once.
const DELETIONS_MAX: usize = 30_000;
/// If [`guess_bytes`] would have to visit more keys, it assumes the longest response.
const GUESS_WORK_MAX: usize = 256;
/// Writing this many cells counts as the visit of one key.
const CELLS_PER_WORK: usize = 16;

/// A put that comes earlier in the same transaction.
struct PlannedPut<'a> {
    key: &'a [u8],
    /// The lease that the key joins, or 0 if it joins none.
    new_lease: u64,
    cells: usize,
}

/// A deletion that is carried out in steps, after the other operations.
struct Postponed<'a> {
    keys: Keys<'a>,
    count: usize,
    /// Its position in [`Plan::outcomes`].
    position: usize,
}

/// What an operation will do and need.
#[derive(Default)]
struct Plan<'a> {
    /// In the order of execution: for each transaction whether its compares hold, and for each deletion
    /// whether it is postponed.
    outcomes: Vec<bool>,
    puts: Vec<PlannedPut<'a>>,
    postponed: Vec<Postponed<'a>>,
    /// The number of keys that are deleted at once.
    deletions: usize,
    new_cells: usize,
    freed_cells: usize,
    work: usize,
    /// How many previous values the response has.
    pairs: usize,
    response_bytes: usize,
    /// The first error of a range. It is reported last, because etcd checks all puts before the ranges.
    range_error: Option<Error>,
}

/// Appends the response without its header, and returns the work. An operation that cannot write needs no
/// log entry.
pub(crate) fn run(
    machine: &mut KvMachine,
    caller: &Caller,
    operation: &Operation<'_>,
    out: &mut Vec<u8>,
) -> Result<usize, Error> {
    let mut plan = Plan::default();
    let verdict = plan.add(machine, caller, operation);
    machine.spend_on_keys(plan.work + plan.pairs);
    verdict?;
    if let Some(error) = plan.range_error {
        return Err(error);
    }
    Error::ResponseTooLarge.unless(plan.response_bytes <= limits::KV_REPLY_MAX_BYTES)?;
    let cells_max = if has_wide_limits(machine) { LARGE_ENTRY_CELLS } else { ENTRY_CELLS_MAX };
    Error::TooLarge.unless(plan.new_cells <= cells_max)?;
    Error::NoSpace.unless(plan.new_cells <= machine.entry_cells_max())?;
    Error::NoSpace.unless(plan.new_cells <= plan.freed_cells + machine.spare_cells())?;
    // A short request can copy a long value.
    machine.spend_on_keys(plan.new_cells / CELLS_PER_WORK);
    // Growing by itself, a long response would take twice its memory.
    out.reserve_exact(plan.response_bytes + plan.response_bytes / 64);
    execute(machine, operation, &mut plan.outcomes.iter(), out);
    Ok(plan.work)
}

/// A quick guess at the length of the keys and values in the response.
pub(crate) fn guess_bytes(machine: &KvMachine, operation: &Operation<'_>) -> usize {
    let keyspace = machine.keyspace();
    let mut bytes = 0;
    let mut visits = 0;
    let is_long = operation.any(&mut |it| {
        let (keys, limit) = match it {
            Operation::Range(range) if !range.is_count_only => (range.keys, range.limit),
            Operation::Put(put) if put.wants_previous => (Keys::One(put.key), 1),
            &Operation::Delete { keys, wants_previous: true } => (keys, usize::MAX),
            _ => return false,
        };
        keyspace.present(keys).take(limit).any(|item| {
            bytes += keyspace.cells().cells_of(item) * CELL_BYTES;
            visits += 1;
            visits > GUESS_WORK_MAX || bytes > limits::KV_REPLY_MAX_BYTES
        })
    });
    if is_long { limits::KV_REPLY_MAX_BYTES } else { bytes }
}

impl<'a> Plan<'a> {
    fn spend(&mut self, work: usize) -> Result<(), Error> {
        self.work += work;
        Error::TooMuchWork.unless(self.work <= WORK_MAX)
    }

    fn add(
        &mut self,
        machine: &KvMachine,
        caller: &Caller,
        operation: &Operation<'a>,
    ) -> Result<(), Error> {
        match operation {
            Operation::Range(range) => {
                self.bring_forward(range.keys)?;
                self.add_range(machine, range)
            }
            Operation::Put(put) => {
                self.bring_forward(Keys::One(put.key))?;
                self.add_put(machine, caller, put)
            }
            &Operation::Delete { keys, wants_previous } => {
                self.bring_forward(keys)?;
                self.add_delete(machine, keys, wants_previous)
            }
            Operation::Txn { compares, success, failure } => {
                let mut holds = true;
                for compare in compares {
                    holds = holds && self.evaluate(machine, compare)?;
                }
                self.outcomes.push(holds);
                let branch = if holds { success } else { failure };
                branch.iter().try_for_each(|it| self.add(machine, caller, it))
            }
        }
    }

    fn add_delete(
        &mut self,
        machine: &KvMachine,
        keys: Keys<'a>,
        wants_previous: bool,
    ) -> Result<(), Error> {
        let count = machine.keyspace().count_present(keys);
        // Steps must not meet a key of the same revision.
        let is_postponed = matches!(keys, Keys::Range(..))
            && machine.needs_steps(self.deletions + count)
            && !self.puts.iter().any(|put| keys.overlap(Keys::One(put.key)));
        if is_postponed {
            self.postponed.push(Postponed { keys, count, position: self.outcomes.len() });
        } else {
            self.deletions += count;
        }
        self.outcomes.push(is_postponed);
        Error::TooManyDeletions.unless(self.deletions <= DELETIONS_MAX)?;
        if wants_previous {
            for item in machine.keyspace().present(keys) {
                self.add_pair(machine, item);
                let is_short = self.response_bytes <= limits::KV_REPLY_MAX_BYTES;
                Error::ResponseTooLarge.unless(is_short || !is_postponed)?;
            }
        }
        Ok(())
    }

    /// A later operation uses these keys, so the deletions that concern them cannot be postponed.
    fn bring_forward(&mut self, keys: Keys<'_>) -> Result<(), Error> {
        for Postponed { count, position, .. } in
            self.postponed.extract_if(.., |it| it.keys.overlap(keys))
        {
            self.outcomes[position] = false;
            self.deletions += count;
        }
        Error::TooManyDeletions.unless(self.deletions <= DELETIONS_MAX)
    }

    fn add_pair(&mut self, machine: &KvMachine, item: CellId) {
        self.pairs += 1;
        self.response_bytes += Pair::of(machine, item).bytes();
    }

    fn evaluate(&mut self, machine: &KvMachine, compare: &Compare<'_>) -> Result<bool, Error> {
        let Compare { keys, target, relation, operand } = *compare;
        let by_number = |number: u64| number.cast_signed().cmp(&operand.bits.cast_signed());
        // Without any key, numbers count as 0, and no comparison of values holds.
        let mut holds = target != Target::Value && relation.holds(by_number(0));
        for item in machine.keyspace().present(keys) {
            self.spend(1 + operand.bytes.len() / CELL_BYTES)?;
            holds = relation.holds(match target {
                Target::Value => machine.keyspace().cells().value(item).compare(operand.bytes),
                _ => by_number(target.number(machine, item)),
            });
            if !holds {
                break;
            }
        }
        Ok(holds)
    }

    fn add_range(&mut self, machine: &KvMachine, range: &Range<'_>) -> Result<(), Error> {
        if let Err(error) = range.check_revision(machine) {
            self.range_error.get_or_insert(error);
            return Ok(());
        }
        // Each earlier write can add its key to the result, or make room for another one.
        let limit = range.limit + self.deletions + self.puts.len();
        let wider = Range {
            limit,
            modified: range.modified.clone(),
            created: range.created.clone(),
            ..*range
        };
        self.spend(wider.work(machine))?;
        let found = wider.select(machine);
        wider.check_values(machine, &found)?;
        self.response_bytes += wider.bytes(machine, &found);
        for PlannedPut { key, cells, .. } in &self.puts {
            if range.keys.include(&|bound| (*key).cmp(bound)) {
                self.response_bytes += cells * CELL_BYTES;
            }
        }
        Ok(())
    }

    fn add_put(
        &mut self,
        machine: &KvMachine,
        caller: &Caller,
        put: &Put<'a>,
    ) -> Result<(), Error> {
        let keyspace = machine.keyspace();
        let cells = keyspace.cells();
        let before = keyspace.item_of(put.key);
        let is_alone = self.outcomes.is_empty();
        let is_complete = before.is_some() || put.value.is_some() && put.lease.is_some();
        // If both the key and the lease are missing, etcd reports the key in a transaction, and otherwise the
        // lease.
        Error::KeyNotFound.unless(is_complete || is_alone)?;
        let id = put.lease.filter(|id| before.is_none_or(|it| cells.lease(it) != *id)).unwrap_or(0);
        if id != 0 {
            let lease = keyspace.lease(id).ok_or(Error::LeaseNotFound)?;
            let joining = self.puts.iter().filter(|it| it.new_lease == id).map(|it| it.key);
            let added = joining.clone().count();
            if lease.keys + added >= lease::LEASE_KEYS_MAX {
                // The user must still be able to renew the lease.
                let keys = Vec::from_iter(joining.chain([put.key]));
                let may_grow =
                    lease::has_right_to_prefix(machine, caller, lease, &keys, rights::to_put);
                Error::LeaseFull.unless(may_grow)?;
            }
            if added == 0 {
                let KeyCheck { work, verdict } =
                    lease::check_keys(machine, caller, lease, rights::to_put);
                verdict.and(self.spend(work))?;
            }
        }
        Error::KeyNotFound.unless(is_complete)?;
        let value_bytes = put.value.map(<[u8]>::len).or(before.map(|it| cells.value_bytes(it)));
        let new_cells = keyspace.item_cells(put.key.len(), value_bytes.unwrap_or(0));
        self.new_cells += new_cells;
        self.freed_cells += before.map_or(0, |it| cells.cells_of(it));
        if let Some(before) = before.filter(|_| put.wants_previous) {
            self.add_pair(machine, before);
        }
        if !is_alone {
            Error::DuplicateKey.unless(self.puts.iter().all(|it| it.key != put.key))?;
            self.puts.push(PlannedPut { key: put.key, new_lease: id, cells: new_cells });
        }
        Ok(())
    }
}

type Outcomes<'a> = core::slice::Iter<'a, bool>;

/// Carries out an operation whose plan has passed all checks.
fn execute(
    machine: &mut KvMachine,
    operation: &Operation<'_>,
    outcomes: &mut Outcomes<'_>,
    out: &mut Vec<u8>,
) {
    match operation {
        Operation::Range(range) => range.write(machine, &range.select(machine), out),
        Operation::Put(put) => execute_put(machine, put, out),
        &Operation::Delete { keys, wants_previous } => {
            delete(machine, keys, wants_previous, outcomes.next() == Some(&true), out);
        }
        Operation::Txn { success, failure, .. } => {
            let holds = outcomes.next() == Some(&true);
            numbers(out, &[(txn_response::SUCCEEDED, holds.into())]);
            for operation in if holds { success } else { failure } {
                let field = match operation {
                    Operation::Range(_) => response_op::RESPONSE_RANGE,
                    Operation::Put(_) => response_op::RESPONSE_PUT,
                    Operation::Delete { .. } => response_op::RESPONSE_DELETE_RANGE,
                    Operation::Txn { .. } => response_op::RESPONSE_TXN,
                };
                let [outer, inner] =
                    [txn_response::RESPONSES, field].map(|it| Encoder(out).open(it));
                execute(machine, operation, outcomes, out);
                let revision =
                    if field == response_op::RESPONSE_TXN { 0 } else { super::revision(machine) };
                nested(out, HEADER, &[(response_header::REVISION, revision)]);
                Encoder(out).close(inner).close(outer);
            }
        }
    }
}

fn execute_put(machine: &mut KvMachine, put: &Put<'_>, out: &mut Vec<u8>) {
    let needs_previous = put.wants_previous || put.value.is_none() || put.lease.is_none();
    let before = needs_previous.then(|| machine.keyspace().item_of(put.key)).flatten();
    if let Some(before) = before.filter(|_| put.wants_previous) {
        Pair::of(machine, before).write(machine, put_response::PREV_KV, out);
    }
    let value = put.value.map(Part::Bytes).or(before.map(Part::ValueOf));
    let lease = put.lease.or(before.map(|it| machine.keyspace().cells().lease(it)));
    machine.put_leased(put.key, value.unwrap_or(Part::Zeros(0)), lease.unwrap_or(0));
}

fn delete(
    machine: &mut KvMachine,
    keys: Keys<'_>,
    wants_previous: bool,
    is_postponed: bool,
    out: &mut Vec<u8>,
) {
    let keyspace = machine.keyspace();
    let items = match is_postponed && !wants_previous {
        true => Vec::new(),
        false => Vec::from_iter(keyspace.present(keys)),
    };
    let count = if is_postponed { keyspace.count_present(keys) } else { items.len() };
    numbers(out, &[(delete_range_response::DELETED, count as u64)]);
    for item in items.iter().filter(|_| wants_previous) {
        Pair::of(machine, *item).write(machine, delete_range_response::PREV_KVS, out);
    }
    match keys {
        Keys::Range(start, end) if is_postponed => machine.delete_range(start, end),
        _ => items.into_iter().for_each(|item| machine.delete_item(item)),
    }
}
