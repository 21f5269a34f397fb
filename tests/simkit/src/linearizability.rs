//! Checks linearizability: each key must behave like a single register that every operation accesses at one
//! moment between its call and its answer.
//!
//! This is the algorithm of Wing and Gong with Lowe's cache of states that were already tried (G. Lowe,
//! "Testing for linearizability", 2017). Keys are independent, so the history of each key is checked
//! separately.

use std::collections::BTreeSet;

use base::Instant;

/// An operation on a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// `GET`.
    Get,
    /// `SET` of a number.
    Set(i64),
    /// `SET … NX` of a number.
    SetIfAbsent(i64),
    /// `INCR`.
    Increment,
    /// `DEL`.
    Delete,
    /// Replaces the first number, if the key has it, by the second.
    Swap(i64, i64),
    /// Deletes the key if it has this number.
    DeleteIf(i64),
    /// A script that writes, and then exceeds a limit. The number chooses which.
    Abort(i64),
}

/// The answer to an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The value, or nil.
    Value(Option<i64>),
    /// `OK`.
    Done,
    /// Whether it was stored: `OK` or nil.
    Stored(bool),
    /// The number after the increment.
    Number(i64),
    /// Whether there was something to delete.
    Deleted(bool),
}

/// One operation of a history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Call {
    /// The operation.
    pub operation: Operation,
    /// When it was called.
    pub called: Instant,
    /// When it was answered, and the answer. `None` if it is unknown whether the operation was or will be
    /// executed.
    pub answered: Option<(Instant, Outcome)>,
}

/// The history is not linearizable. Contains the longest part that could be explained.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NotLinearizable {
    /// The positions of the explained calls in the history, in the order of their execution.
    pub explained: Vec<usize>,
}

type Register = Option<i64>;

/// Executes an operation on the register. Returns the new value and the answer.
fn execute(register: Register, operation: Operation) -> (Register, Outcome) {
    match operation {
        Operation::Get => (register, Outcome::Value(register)),
        Operation::Set(value) => (Some(value), Outcome::Done),
        Operation::SetIfAbsent(value) => match register {
            Some(_) => (register, Outcome::Stored(false)),
            None => (Some(value), Outcome::Stored(true)),
        },
        Operation::Increment => {
            let number = register.unwrap_or(0) + 1;
            (Some(number), Outcome::Number(number))
        }
        Operation::Delete => (None, Outcome::Deleted(register.is_some())),
        Operation::Swap(old, new) if register == Some(old) => (Some(new), Outcome::Stored(true)),
        Operation::Swap(..) => (register, Outcome::Stored(false)),
        Operation::DeleteIf(old) if register == Some(old) => (None, Outcome::Deleted(true)),
        Operation::DeleteIf(_) => (register, Outcome::Deleted(false)),
        Operation::Abort(_) => (register, Outcome::Done),
    }
}

/// A step of the search, with the state that is needed to undo it.
struct Step {
    call: usize,
    before: Register,
}

/// Checks the history of a key that does not exist at the beginning.
///
/// # Errors
/// If no order of the calls respects real time and explains every answer.
pub fn check(history: &[Call]) -> Result<(), NotLinearizable> {
    let mut search = Search::new(history);
    search.run().map_err(|explained| NotLinearizable { explained })
}

struct Search<'a> {
    history: &'a [Call],
    /// The calls in the order of their start, in which candidates are tried.
    by_call: Vec<usize>,
    done: Vec<bool>,
    register: Register,
    steps: Vec<Step>,
    tried: BTreeSet<(Vec<bool>, Register)>,
}

impl<'a> Search<'a> {
    fn new(history: &'a [Call]) -> Search<'a> {
        let mut by_call: Vec<usize> = (0..history.len()).collect();
        by_call.sort_by_key(|&call| history[call].called);
        Search {
            history,
            by_call,
            done: vec![false; history.len()],
            register: None,
            steps: Vec::new(),
            tried: BTreeSet::new(),
        }
    }

    fn run(&mut self) -> Result<(), Vec<usize>> {
        let mut longest = Vec::new();
        let mut from = 0;
        loop {
            if self.all_answers_explained() {
                return Ok(());
            }
            if self.advance(from) {
                from = 0;
                if self.steps.len() > longest.len() {
                    longest = self.steps.iter().map(|step| step.call).collect();
                }
                continue;
            }
            let Some(step) = self.steps.pop() else { return Err(longest) };
            self.done[step.call] = false;
            self.register = step.before;
            from = 1 + self.position_of(step.call);
        }
    }

    /// Calls without an answer may have been executed after everything else, or never.
    fn all_answers_explained(&self) -> bool {
        self.history.iter().zip(&self.done).all(|(call, done)| *done || call.answered.is_none())
    }

    fn position_of(&self, call: usize) -> usize {
        self.by_call.iter().position(|&other| other == call).expect("every call is listed")
    }

    /// Whether a call without an answer need not be tried: it changes nothing, or an earlier call without an
    /// answer has the same operation. Otherwise, a counter with N such calls would have 2^N histories.
    fn is_in_vain(&self, position: usize) -> bool {
        let operation = self.history[self.by_call[position]].operation;
        let is_same = |index: &usize| {
            let call = &self.history[*index];
            !self.done[*index] && call.answered.is_none() && call.operation == operation
        };
        operation == Operation::Get || self.by_call[..position].iter().any(is_same)
    }

    /// Executes the first possible call from position `from` that leads to a new state.
    fn advance(&mut self, from: usize) -> bool {
        // A call can only be next if no other pending call was answered before it started.
        let earliest_answer = self
            .history
            .iter()
            .zip(&self.done)
            .filter(|(_, done)| !**done)
            .filter_map(|(call, _)| call.answered.map(|(at, _)| at))
            .min();
        for position in from..self.by_call.len() {
            let index = self.by_call[position];
            let call = &self.history[index];
            if self.done[index] {
                continue;
            }
            if earliest_answer.is_some_and(|answer| call.called > answer) {
                return false;
            }
            if call.answered.is_none() && self.is_in_vain(position) {
                continue;
            }
            let (after, outcome) = execute(self.register, call.operation);
            // Without an answer and without an effect, it may as well not have happened.
            if call.answered.map_or(after == self.register, |(_, answer)| answer != outcome) {
                continue;
            }
            self.done[index] = true;
            if self.tried.insert((self.done.clone(), after)) {
                self.steps.push(Step { call: index, before: self.register });
                self.register = after;
                return true;
            }
            self.done[index] = false;
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(operation: Operation, called: u64, answered: u64, outcome: Outcome) -> Call {
        let answered = Some((Instant::from_millis(answered), outcome));
        Call { operation, called: Instant::from_millis(called), answered }
    }

    fn lost(operation: Operation, called: u64) -> Call {
        Call { operation, called: Instant::from_millis(called), answered: None }
    }

    #[test]
    fn a_plain_history_is_linearizable() {
        let history = [
            call(Operation::Get, 0, 1, Outcome::Value(None)),
            call(Operation::Set(7), 2, 3, Outcome::Done),
            call(Operation::Increment, 4, 5, Outcome::Number(8)),
            call(Operation::Delete, 6, 7, Outcome::Deleted(true)),
            call(Operation::SetIfAbsent(1), 8, 9, Outcome::Stored(true)),
            call(Operation::SetIfAbsent(2), 10, 11, Outcome::Stored(false)),
            call(Operation::Get, 12, 13, Outcome::Value(Some(1))),
        ];
        assert_eq!(check(&history), Ok(()));
    }

    #[test]
    fn overlapping_calls_may_happen_in_either_order() {
        let history = [
            call(Operation::Set(1), 0, 10, Outcome::Done),
            call(Operation::Set(2), 0, 10, Outcome::Done),
            call(Operation::Get, 11, 12, Outcome::Value(Some(1))),
        ];
        assert_eq!(check(&history), Ok(()));
    }

    #[test]
    fn a_stale_read_is_found() {
        let history = [
            call(Operation::Set(1), 0, 1, Outcome::Done),
            call(Operation::Set(2), 2, 3, Outcome::Done),
            call(Operation::Get, 4, 5, Outcome::Value(Some(1))),
        ];
        assert_eq!(check(&history), Err(NotLinearizable { explained: vec![0, 1] }));
    }

    #[test]
    fn a_lost_write_is_found() {
        let history = [
            call(Operation::Set(1), 0, 1, Outcome::Done),
            call(Operation::Get, 2, 3, Outcome::Value(None)),
        ];
        assert!(check(&history).is_err());
    }

    #[test]
    fn a_write_that_was_executed_twice_is_found() {
        let history = [
            call(Operation::Increment, 0, 1, Outcome::Number(1)),
            call(Operation::Increment, 2, 3, Outcome::Number(3)),
        ];
        assert!(check(&history).is_err());
    }

    #[test]
    fn many_increments_without_an_answer_are_searched_quickly() {
        let lost = (0..60).map(|at| lost(Operation::Increment, at));
        let count = |number| call(Operation::Get, 100, 101, Outcome::Value(Some(number)));
        let history = |number| lost.clone().chain([count(number)]).collect::<Vec<_>>();
        assert_eq!(check(&history(60)), Ok(()));
        assert!(check(&history(61)).is_err());
    }

    #[test]
    fn a_call_without_an_answer_may_have_happened_or_not() {
        let happened =
            [lost(Operation::Set(1), 0), call(Operation::Get, 5, 6, Outcome::Value(Some(1)))];
        let did_not =
            [lost(Operation::Set(1), 0), call(Operation::Get, 5, 6, Outcome::Value(None))];
        let late = [
            lost(Operation::Set(1), 0),
            call(Operation::Get, 5, 6, Outcome::Value(None)),
            call(Operation::Get, 7, 8, Outcome::Value(Some(1))),
        ];
        let twice = [
            lost(Operation::Set(1), 0),
            call(Operation::Get, 5, 6, Outcome::Value(Some(1))),
            call(Operation::Get, 7, 8, Outcome::Value(None)),
        ];
        assert_eq!(check(&happened), Ok(()));
        assert_eq!(check(&did_not), Ok(()));
        assert_eq!(check(&late), Ok(()));
        assert!(check(&twice).is_err());
    }
}
