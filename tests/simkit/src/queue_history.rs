//! Checks that pushes and pops are linearizable.
//!
//! A search among the orders of all calls would take too long, because the order of two pushes only shows
//! when their jobs are popped. But jobs are unique, and then it is enough to rule out four things: a job that
//! was never pushed, a job that is handed out twice, a job that overtakes another, and a pop that finds
//! nothing although the queue is never empty (T. Henzinger et al., "Aspect-oriented linearizability proofs",
//! 2013).

use std::collections::{BTreeMap, BTreeSet};

use base::{Duration, Instant};

/// When a call began and ended.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// When it was sent.
    pub called: Instant,
    /// When it was answered. Without an answer, it may take effect at any later time, or never.
    pub answered: Option<Instant>,
}

impl Span {
    fn precedes(self, other: Span) -> bool {
        self.answered.is_some_and(|answered| answered < other.called)
    }
}

/// A call that takes the oldest job.
#[derive(Clone, Copy, Debug)]
pub struct Pop {
    /// When it ran.
    pub span: Span,
    /// Whether it moves the job to the list of taken jobs.
    pub is_move: bool,
    /// The job in its answer.
    pub job: Option<u64>,
}

/// All calls, except those that were certainly not executed.
#[derive(Debug, Default)]
pub struct History {
    /// The push of each job.
    pub pushes: BTreeMap<u64, Span>,
    /// The pops, in any order.
    pub pops: Vec<Pop>,
}

impl History {
    /// Checks the calls, with the jobs that are `left` in the queue and those that are `taken` at the end.
    /// Both lists begin with their oldest job.
    ///
    /// # Errors
    /// A description of what no queue could have done.
    pub fn check(mut self, left: &[u64], taken: &[u64], end: Instant) -> Result<(), String> {
        for (place, job) in (1..).zip(left) {
            let called = end + Duration::from_millis(place);
            let span = Span { called, answered: Some(called) };
            self.pops.push(Pop { span, is_move: false, job: Some(*job) });
        }
        let mut pops = self.answered_pops(taken)?;
        let moved = Vec::from_iter(taken.iter().copied().filter(|job| !pops.contains_key(job)));
        self.explain(moved, true, &mut pops)?;
        let acknowledged = self.pushes.iter().filter(|(_, push)| push.answered.is_some());
        let lost =
            Vec::from_iter(acknowledged.map(|(job, _)| *job).filter(|job| !pops.contains_key(job)));
        self.explain(lost, false, &mut pops)?;
        self.check_order(&pops, taken)?;
        self.check_emptiness(&pops)
    }

    /// The pop that has returned each job.
    fn answered_pops(&self, taken: &[u64]) -> Result<BTreeMap<u64, Span>, String> {
        let moved = BTreeSet::from_iter(taken);
        if moved.len() < taken.len() || taken.iter().any(|job| !self.pushes.contains_key(job)) {
            return Err(format!("a job was moved twice, or without a push: {taken:?}"));
        }
        let mut pops = BTreeMap::new();
        for Pop { span, is_move, job } in &self.pops {
            let Some(job) = job else { continue };
            if self.pushes.get(job).is_none_or(|push| span.precedes(*push)) {
                return Err(format!("job {job} was handed out without a push"));
            }
            if pops.insert(*job, *span).is_some() || !is_move && moved.contains(job) {
                return Err(format!("job {job} was handed out twice"));
            }
            if *is_move && !moved.contains(job) {
                return Err(format!("job {job} was lost in a move"));
            }
        }
        Ok(pops)
    }

    /// Gives each of these jobs a pop without an answer. If any assignment passes the other checks, the one
    /// of the earliest pops to the earliest pushes does.
    fn explain(
        &self,
        mut jobs: Vec<u64>,
        by_moves: bool,
        pops: &mut BTreeMap<u64, Span>,
    ) -> Result<(), String> {
        let open =
            self.pops.iter().filter(|it| it.span.answered.is_none() && it.is_move == by_moves);
        let mut open = Vec::from_iter(open.map(|pop| pop.span));
        if jobs.len() > open.len() {
            return Err(format!("the jobs {jobs:?} are lost, with {} unanswered pops", open.len()));
        }
        open.sort_by_key(|span| span.called);
        jobs.sort_by_key(|job| (self.pushes[job].answered.is_none(), self.pushes[job].answered));
        pops.extend(jobs.into_iter().zip(open));
        Ok(())
    }

    fn check_order(&self, pops: &BTreeMap<u64, Span>, taken: &[u64]) -> Result<(), String> {
        let places: BTreeMap<_, _> = taken.iter().zip(0..).collect();
        for (first, second) in pops.keys().flat_map(|first| pops.keys().map(move |it| (first, it)))
        {
            let is_moved_earlier =
                || places.get(second).zip(places.get(first)).is_some_and(|(a, b)| a < b);
            if self.pushes[first].precedes(self.pushes[second])
                && (pops[second].precedes(pops[first]) || is_moved_earlier())
            {
                return Err(format!("job {second} has overtaken job {first}"));
            }
        }
        Ok(())
    }

    fn check_emptiness(&self, pops: &BTreeMap<u64, Span>) -> Result<(), String> {
        // A job is certainly in the queue from the answer to its push until the call of its pop.
        let stay = |(job, pop): (&u64, &Span)| Some((self.pushes[job].answered?, pop.called));
        let stays = BTreeSet::from_iter(pops.iter().filter_map(stay));
        for Pop { span, .. } in self.pops.iter().filter(|pop| pop.job.is_none()) {
            let extend = |end: Instant, (from, to): &(Instant, Instant)| {
                if *from < end { end.max(*to) } else { end }
            };
            let first_empty = stays.iter().fold(span.called, extend);
            if span.answered.is_some_and(|answered| answered < first_empty) {
                return Err(format!(
                    "a pop has found nothing, but there was a job throughout {span:?}"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A call that is answered after a millisecond.
    fn at(called: u64) -> Span {
        Span { answered: Some(Instant::from_millis(called + 1)), ..open(called) }
    }

    fn open(called: u64) -> Span {
        Span { called: Instant::from_millis(called), answered: None }
    }

    fn pop(span: Span, job: Option<u64>) -> Pop {
        Pop { span, is_move: false, job }
    }

    fn moving(span: Span, job: Option<u64>) -> Pop {
        Pop { span, is_move: true, job }
    }

    /// The verdict after the jobs 1 and 2 were pushed one after the other, and job 3 perhaps.
    fn verdict(pops: &[Pop], left: &[u64], taken: &[u64]) -> String {
        let pushes = [(1, at(10)), (2, at(20)), (3, open(30))].into();
        let result =
            History { pushes, pops: pops.to_vec() }.check(left, taken, Instant::from_millis(100));
        result.err().unwrap_or_default()
    }

    #[test]
    fn what_a_queue_can_do_passes() {
        assert_eq!(verdict(&[pop(at(10), None), pop(at(40), Some(1))], &[2, 3], &[]), "");
        assert_eq!(verdict(&[pop(at(40), Some(2)), moving(at(40), Some(1))], &[], &[1]), "");
        assert_eq!(
            verdict(&[pop(open(0), None), moving(open(0), None), pop(at(50), None)], &[], &[2]),
            ""
        );
    }

    #[test]
    fn each_violation_is_found() {
        type Case<'a> = (&'a [Pop], &'a [u64], &'a [u64], &'a str);
        let cases: [Case<'_>; 10] = [
            (&[pop(at(0), Some(1))], &[2], &[], "without a push"),
            (&[pop(at(40), Some(1))], &[1, 2], &[], "handed out twice"),
            (&[pop(at(40), Some(1)), moving(open(0), None)], &[2], &[1], "handed out twice"),
            (&[moving(at(40), Some(1))], &[2], &[], "lost in a move"),
            (&[moving(open(0), None)], &[2], &[], "are lost"),
            (&[pop(open(0), None)], &[], &[], "are lost"),
            (&[], &[2, 1], &[], "overtaken"),
            (&[pop(at(40), Some(2)), pop(open(50), None)], &[], &[], "overtaken"),
            (&[moving(open(0), None), moving(open(0), None)], &[], &[2, 1], "overtaken"),
            (&[pop(at(15), None)], &[1, 2], &[], "found nothing"),
        ];
        for (pops, left, taken, wanted) in cases {
            assert!(verdict(pops, left, taken).contains(wanted), "{pops:?}: {wanted}");
        }
    }
}
