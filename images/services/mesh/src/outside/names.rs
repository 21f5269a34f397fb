//! The host names that programs have lately called. They have a resolver of their own, so that they never
//! delay the names of instances.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddrV4};

use base::{Duration, Instant, Name};
use dns::{Problem, Resolver};

/// A name is kept current for so long after its last use.
const KEPT_FOR: Duration = Duration::from_secs(30);
const REVIEW_EVERY: Duration = Duration::from_secs(1);
/// So many names are kept for each caller, beside those that calls wait for.
const PER_CALLER_MAX: usize = 16;
/// So many names are kept in all, beside those that calls wait for.
const KEPT_MAX: usize = 128;

struct Used {
    name: String,
    /// Who has used it last, and when.
    caller: Option<Name>,
    at: Instant,
}

pub(crate) struct Names {
    pub(crate) resolver: Resolver,
    /// The latest first. Invariant: the resolver has exactly these names.
    used: Vec<Used>,
    /// When to look for names to forget; `None` while there are no names.
    review_at: Option<Instant>,
}

impl Names {
    pub(super) fn new(resolvers: &[SocketAddrV4], entropy: u128) -> Names {
        Names { resolver: Resolver::new(resolvers, !entropy), used: Vec::new(), review_at: None }
    }

    /// The addresses of a name, which begins to be resolved if it is new.
    pub(super) fn look_up(
        &mut self,
        name: &str,
        caller: &Option<Name>,
        now: Instant,
    ) -> Result<&[Ipv4Addr], Problem> {
        let is_known = self.used.extract_if(.., |it| it.name == name).count() > 0;
        self.used.insert(0, Used { name: name.into(), caller: caller.clone(), at: now });
        self.review_at = Some(now);
        if !is_known {
            self.tell_resolver(now);
        }
        match self.resolver.addresses(name) {
            [] => Err(self.resolver.problem(name).unwrap_or(Problem::NoAddress)),
            addresses => Ok(addresses),
        }
    }

    /// Forgets the names that are old, too many or without an address, unless calls wait for them. Returns
    /// when to do that again.
    pub(super) fn forget_unused(
        &mut self,
        is_needed: &dyn Fn(&str) -> bool,
        now: Instant,
    ) -> Option<Instant> {
        if self.review_at.is_none_or(|at| now < at) {
            return self.review_at;
        }
        let count = self.used.len();
        for index in (0..count).rev() {
            let Used { name, caller, at } = &self.used[index];
            let is_surplus = now >= *at + KEPT_FOR
                || index >= KEPT_MAX
                || self.resolver.addresses(name).is_empty()
                || self.used[..index].iter().filter(|it| it.caller == *caller).count()
                    >= PER_CALLER_MAX;
            if is_surplus && !is_needed(name) {
                self.used.remove(index);
            }
        }
        if self.used.len() < count {
            self.tell_resolver(now);
        }
        self.review_at = (count > 0).then_some(now + REVIEW_EVERY);
        self.review_at
    }

    fn tell_resolver(&mut self, now: Instant) {
        self.resolver.set_names(&mut self.used.iter().map(|it| it.name.as_str()), now);
    }
}
