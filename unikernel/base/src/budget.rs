//! Memory budgets: each component of a node has a fixed share of memory, and reserves from it before work
//! whose size is determined by a client, a peer or the data.
//!
//! A reservation that does not fit fails without side effects, and the caller rejects or postpones the work.
//! So an overloaded node reports an error instead of running out of memory.

use alloc::sync::Arc;
use core::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The memory budget of one component. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget {
    account: Arc<Account>,
}

#[derive(Debug)]
struct Account {
    limit: AtomicUsize,
    used: AtomicUsize,
    peak: AtomicUsize,
    refused: AtomicU64,
    faults: Faults,
}

/// Fault injection for tests: makes any chosen reservation of a node fail. Clones share it, and so do all
/// components of a node.
#[derive(Clone, Debug)]
pub struct Faults {
    /// Number of reservations that succeed before one fails.
    failure_in: Arc<AtomicU64>,
}

impl Default for Faults {
    fn default() -> Faults {
        Faults { failure_in: Arc::new(AtomicU64::new(NEVER)) }
    }
}

impl Faults {
    /// Lets the next `successes` reservations succeed, and then one fail.
    pub fn fail_after(&self, successes: u64) {
        self.failure_in.store(successes, Ordering::Relaxed);
    }

    /// Whether the reservation that is to fail has not happened yet.
    pub fn are_pending(&self) -> bool {
        self.failure_in.load(Ordering::Relaxed) != NEVER
    }

    /// Whether the next reservation must fail. Call it once per reservation.
    pub fn strike(&self) -> bool {
        let failure_in = self.failure_in.load(Ordering::Relaxed);
        if failure_in == NEVER {
            return false;
        }
        let next = failure_in.checked_sub(1).unwrap_or(NEVER);
        self.failure_in.store(next, Ordering::Relaxed);
        failure_in == 0
    }
}

/// No reservation fails.
const NEVER: u64 = u64::MAX;

/// The reservation does not fit the budget; nothing was reserved.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the memory budget of this component is exhausted")]
pub struct OutOfBudget;

/// Usage of a budget, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BudgetStatus {
    /// The size of the budget.
    pub limit: usize,
    /// Currently reserved bytes.
    pub used: usize,
    /// Highest number of reserved bytes so far.
    pub peak: usize,
    /// Number of failed reservations.
    pub refused: u64,
}

impl Budget {
    /// A budget of `limit` bytes.
    pub fn new(limit: usize) -> Budget {
        Budget::with_faults(limit, &Faults::default())
    }

    /// A budget of `limit` bytes, with fault injection.
    pub fn with_faults(limit: usize, faults: &Faults) -> Budget {
        Budget {
            account: Arc::new(Account {
                limit: AtomicUsize::new(limit),
                used: AtomicUsize::new(0),
                peak: AtomicUsize::new(0),
                refused: AtomicU64::new(0),
                faults: faults.clone(),
            }),
        }
    }

    /// A budget without a limit, for tests and tools on a host.
    pub fn unlimited() -> Budget {
        Budget::new(usize::MAX)
    }

    /// Reserves `bytes` until they are [`release`](Self::release)d.
    ///
    /// # Errors
    /// If they do not fit; then nothing is reserved.
    pub fn reserve(&self, bytes: usize) -> Result<(), OutOfBudget> {
        let account = &self.account;
        let used = account.used.load(Ordering::Relaxed);
        let fits = used.checked_add(bytes).filter(|sum| *sum <= self.limit());
        match fits.filter(|_| !account.faults.strike()) {
            Some(sum) => {
                self.set_used(sum);
                Ok(())
            }
            None => {
                account.refused.fetch_add(1, Ordering::Relaxed);
                Err(OutOfBudget)
            }
        }
    }

    /// Reserves `bytes` until the returned guard is dropped.
    ///
    /// # Errors
    /// If they do not fit; then nothing is reserved.
    pub fn take(&self, bytes: usize) -> Result<Reservation, OutOfBudget> {
        self.reserve(bytes)?;
        Ok(Reservation { budget: self.clone(), bytes })
    }

    /// Counts memory that is in use already, even if it exceeds the budget.
    pub fn charge(&self, bytes: usize) {
        self.set_used(self.used().saturating_add(bytes));
    }

    /// Releases reserved bytes.
    ///
    /// # Panics
    /// If more is released than was reserved.
    pub fn release(&self, bytes: usize) {
        let left = self.used().checked_sub(bytes);
        let left = left.expect("more was released than reserved");
        self.account.used.store(left, Ordering::Relaxed);
    }

    /// Currently reserved bytes.
    pub fn used(&self) -> usize {
        self.account.used.load(Ordering::Relaxed)
    }

    /// The size of the budget.
    pub fn limit(&self) -> usize {
        self.account.limit.load(Ordering::Relaxed)
    }

    /// Bytes that can still be reserved.
    pub fn free(&self) -> usize {
        self.limit().saturating_sub(self.used())
    }

    /// Usage of the budget.
    pub fn status(&self) -> BudgetStatus {
        BudgetStatus {
            limit: self.limit(),
            used: self.used(),
            peak: self.account.peak.load(Ordering::Relaxed),
            refused: self.account.refused.load(Ordering::Relaxed),
        }
    }

    /// A node has a single thread, so a load and a store are enough, and no locked instruction is needed.
    fn set_used(&self, used: usize) {
        self.account.used.store(used, Ordering::Relaxed);
        if used > self.account.peak.load(Ordering::Relaxed) {
            self.account.peak.store(used, Ordering::Relaxed);
        }
    }
}

/// A guard for reserved bytes, which releases them when it is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    bytes: usize,
}

impl Reservation {
    /// How many bytes are reserved.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows or shrinks the reservation.
    ///
    /// # Errors
    /// If the new size does not fit; then the reservation is unchanged.
    pub fn resize(&mut self, bytes: usize) -> Result<(), OutOfBudget> {
        match bytes.checked_sub(self.bytes) {
            Some(more) => self.budget.reserve(more)?,
            None => self.budget.release(self.bytes - bytes),
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_gives_what_it_has_and_no_more() {
        let budget = Budget::new(100);
        assert_eq!(budget.reserve(100), Ok(()));
        assert_eq!(budget.reserve(1), Err(OutOfBudget));
        assert_eq!(budget.reserve(usize::MAX), Err(OutOfBudget));
        budget.release(40);
        assert_eq!((budget.used(), budget.free()), (60, 40));
        assert_eq!(budget.reserve(41), Err(OutOfBudget));
        assert_eq!(budget.reserve(40), Ok(()));
        assert_eq!(budget.status(), BudgetStatus { limit: 100, used: 100, peak: 100, refused: 3 });
    }

    #[test]
    fn a_reservation_ends_with_its_value() {
        let budget = Budget::new(100);
        let mut reservation = budget.take(60).unwrap();
        assert!(budget.take(41).is_err());
        assert_eq!(reservation.resize(101), Err(OutOfBudget));
        assert_eq!((reservation.bytes(), budget.used()), (60, 60));
        assert_eq!(reservation.resize(10), Ok(()));
        assert_eq!(budget.used(), 10);
        drop(reservation);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_test_can_make_any_reservation_fail_once() {
        let faults = Faults::default();
        let budgets = [1, 2].map(|_| Budget::with_faults(usize::MAX, &faults));
        faults.fail_after(2);
        let results: [bool; 5] = core::array::from_fn(|at| budgets[at % 2].reserve(1).is_ok());
        assert_eq!(results, [true, true, false, true, true]);
        assert!(!faults.are_pending());
    }

    #[test]
    fn what_is_in_use_already_is_noted_beyond_the_limit() {
        let budget = Budget::new(10);
        budget.charge(15);
        assert_eq!((budget.used(), budget.free()), (15, 0));
        assert!(budget.reserve(0).is_err(), "nothing is given while too much is in use");
        budget.release(15);
        assert!(budget.reserve(10).is_ok());
    }
}
