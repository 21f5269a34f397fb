//! Users and their permissions, with the rules of Redis's `ACL`.
//!
//! One [`Policy`] serves all protocols. A node checks a request against its own copy, which may be behind the
//! log. So the request carries a [`Grant`], and takes effect only if the policy of that moment still
//! [honours](Policy::honours) it: a write when it is applied, a read after its node has caught up.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod caller;
mod permission;
mod policy;
mod rights;
mod rule;
#[cfg(test)]
mod tests;
mod tokens;
mod user;

pub use caller::{Caller, Denied, Grant, Login, REFUSALS_MAX, Refusal, Transport};
pub use permission::{Area, Categories, Permission};
pub use policy::{POLICY_MAX_BYTES, Policy, PolicyError, USERS_MAX};
pub use rights::{Access, Pattern, Rights, Selector};
pub use rule::{Rule, RuleError};
pub use tokens::{RETIRED_TOKENS_MAX, Tokens};
pub use user::{Credential, CredentialLogin, User};

/// The number of databases of the store. Only Redis clients can use others than database 0.
pub const DATABASES: u8 = 16;
/// The user of clients that do not authenticate, and of containers that name none.
pub const DEFAULT: &str = "default";
/// The user that has the cluster's token at first.
pub const ADMIN: &str = "admin";
