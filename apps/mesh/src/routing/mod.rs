//! Traffic rules: which rule a request matches, and where it goes with which limits.
//!
//! A [`Router`] holds the state of one host name on one node. It decides, and the proxy acts.

mod bucket;
mod budget;
mod changes;
mod demand;
mod explain;
mod key;
mod limiter;
mod matching;
mod path;
mod routed;
mod router;
mod rules;
mod sharing;
mod split;
#[cfg(test)]
mod tests;

pub use demand::demand_host;
pub use explain::{Action, CanarySplit, Explanation, Loser, Share, Split};
pub(crate) use key::{LOCALHOST, full_host_name};
pub use key::{hash_key, host_name};
pub use limiter::LimiterStatus;
pub use matching::{Loss, Precedence};
pub use path::BadPath;
pub(crate) use routed::MatchedRule;
pub use routed::{Decision, Routed};
pub use router::Router;
pub use rules::{RuleCounters, RuleId, RuleLabel};
pub(crate) use sharing::{Quota, Repeats};
pub use split::{DRAWS, Selection};
