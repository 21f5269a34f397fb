//! Traffic rules and canary releases.

use alloc::string::String;
use alloc::vec::Vec;

use base::limits::{
    MESH_BACKENDS_MAX, MESH_LIST_MAX, MESH_MATCHES_MAX, MESH_MIRRORS_MAX, MESH_RULES_MAX,
    MESH_STEPS_MAX,
};
use serde::{Deserialize, Serialize};

use crate::parse::list;
use crate::{Labels, Name, RequestKey};

/// The rules for the requests to one host name. Without a table, they go to the service with that name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RouteTable {
    /// The rules. The most specific match wins, as in the Gateway API; without one, the status is 404.
    #[serde(deserialize_with = "list::<_, _, MESH_RULES_MAX>")]
    pub rules: Vec<Rule>,
    /// Other rules for some nodes.
    pub trial: Option<Trial>,
    /// Whether nodes end TLS for the host name, instead of passing it on.
    pub terminate_tls: bool,
    /// Whether the front door serves the host name to visitors.
    pub public: bool,
    /// Whether visitors without TLS are served too, instead of being redirected to HTTPS.
    pub allow_http: bool,
}

/// Rules that are tried on some nodes first.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Trial {
    /// The numbers of the nodes.
    #[serde(deserialize_with = "list::<_, _, MESH_LIST_MAX>")]
    pub nodes: Vec<u16>,
    /// What they use in place of the table's rules.
    #[serde(deserialize_with = "list::<_, _, MESH_RULES_MAX>")]
    pub rules: Vec<Rule>,
}

/// What happens to the requests that match.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rule {
    /// Its name in metrics and explanations, instead of its position.
    pub name: Option<Name>,
    /// One of these must match. Without any, all requests do.
    #[serde(deserialize_with = "list::<_, _, MESH_MATCHES_MAX>")]
    pub matches: Vec<Match>,
    /// Where they go. Without any, to the service with the name of the table.
    #[serde(deserialize_with = "list::<_, _, MESH_BACKENDS_MAX>")]
    pub backends: Vec<Backend>,
    /// What keeps a user with the same backend.
    pub split_key: RequestKey,
    /// Answers with a redirect instead.
    pub redirect: Option<Redirect>,
    /// Changes the host or the path.
    pub rewrite: Option<Rewrite>,
    /// Changes the fields of the request.
    pub request_headers: FieldChanges,
    /// Changes the fields of the response.
    pub response_headers: FieldChanges,
    /// See [`crate::Timeouts::response_ms`].
    pub timeout_ms: Option<u32>,
    /// See [`crate::Timeouts::try_ms`].
    pub try_timeout_ms: Option<u32>,
    /// See [`crate::Timeouts::idle_ms`].
    pub idle_timeout_ms: Option<u32>,
    /// When to try again.
    pub retries: Retries,
    /// If there is no response after this time, a second try races the first; 0 is never.
    pub hedge_after_ms: u32,
    /// Answers with 429 above a rate.
    pub rate_limit: Option<RateLimit>,
    /// Sends copies, whose responses are discarded.
    #[serde(deserialize_with = "list::<_, _, MESH_MIRRORS_MAX>")]
    pub mirrors: Vec<Mirror>,
}

impl Rule {
    /// The rule of a service without a table.
    pub const DEFAULT: Rule = Rule {
        name: None,
        matches: Vec::new(),
        backends: Vec::new(),
        split_key: RequestKey::Random,
        redirect: None,
        rewrite: None,
        request_headers: FieldChanges::NONE,
        response_headers: FieldChanges::NONE,
        timeout_ms: None,
        try_timeout_ms: None,
        idle_timeout_ms: None,
        retries: Retries::DEFAULT,
        hedge_after_ms: 0,
        rate_limit: None,
        mirrors: Vec::new(),
    };
}

impl Default for Rule {
    fn default() -> Rule {
        Rule::DEFAULT
    }
}

/// Conditions that must all hold.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Match {
    /// The path; any by default.
    pub path: Option<PathMatch>,
    /// The method.
    pub method: Option<String>,
    /// Header fields with exactly these values. Repeated fields are joined by commas.
    pub headers: Labels,
    /// Query parameters whose first value is exactly this.
    pub query: Labels,
}

/// A condition on the path.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PathMatch {
    /// It is exactly this.
    Exact(String),
    /// It starts with these whole segments.
    Prefix(String),
}

/// Some instances of a service.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Destination {
    /// The service; by default the one with the name of the table.
    pub service: Option<Name>,
    /// Only instances with all of this metadata.
    pub metadata: Labels,
}

/// A destination with a share of the requests.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Backend {
    /// See [`Destination::service`].
    pub service: Option<Name>,
    /// See [`Destination::metadata`].
    pub metadata: Labels,
    /// Its share, relative to the other backends.
    pub weight: u16,
}

impl Default for Backend {
    fn default() -> Backend {
        Backend { service: None, metadata: Labels::default(), weight: 1 }
    }
}

/// A destination for copies of requests.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Mirror {
    /// See [`Destination::service`].
    pub service: Option<Name>,
    /// See [`Destination::metadata`].
    pub metadata: Labels,
    /// The share of the requests that is copied.
    pub percent: u8,
}

impl Default for Mirror {
    fn default() -> Mirror {
        Mirror { service: None, metadata: Labels::default(), percent: 100 }
    }
}

/// A new host or path.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rewrite {
    /// Replaces the host, and may have a port.
    pub host: Option<String>,
    /// Replaces the whole path.
    pub path: Option<String>,
    /// Replaces the prefix of the path that has matched.
    pub prefix: Option<String>,
}

/// A redirect to a URL that is derived from that of the request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Redirect {
    /// 301, 302 (default), 303, 307 or 308.
    pub status: Option<u16>,
    /// `http` (default) or `https`.
    pub scheme: Option<String>,
    /// See [`Rewrite::host`].
    pub host: Option<String>,
    /// See [`Rewrite::path`].
    pub path: Option<String>,
    /// See [`Rewrite::prefix`].
    pub prefix: Option<String>,
}

/// Changes of header fields.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FieldChanges {
    /// Fields that replace those with their name.
    pub set: Labels,
    /// Fields that are added.
    pub add: Labels,
    /// The names of fields that are removed.
    #[serde(deserialize_with = "list::<_, _, MESH_LIST_MAX>")]
    pub remove: Vec<String>,
}

impl FieldChanges {
    /// Changes nothing.
    pub const NONE: FieldChanges =
        FieldChanges { set: Labels::NONE, add: Labels::NONE, remove: Vec::new() };
}

/// When a request is tried again. One that no instance has seen always is, and outside the budget.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Retries {
    /// Maximum number of tries after the first.
    pub max: u8,
    /// Responses with these statuses are retried, in addition to resets and timeouts of a try.
    #[serde(deserialize_with = "list::<_, _, MESH_LIST_MAX>")]
    pub statuses: Vec<u16>,
    /// Whether requests with methods that are not idempotent, such as `POST`, are retried and hedged too.
    pub all_methods: bool,
    /// Retries and hedges add at most this percentage to the requests, beyond a reserve.
    pub budget_percent: u8,
}

impl Retries {
    /// The default.
    pub const DEFAULT: Retries =
        Retries { max: 2, statuses: Vec::new(), all_methods: false, budget_percent: 20 };
}

impl Default for Retries {
    fn default() -> Retries {
        Retries::DEFAULT
    }
}

/// A limit on the rate of requests. Rejected requests do not count.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RateLimit {
    /// The sustained rate.
    pub per_second: u32,
    /// So many requests may arrive at once; by default those of one second.
    pub burst: Option<u32>,
    /// Whose requests count together.
    pub scope: Scope,
}

/// Whose requests count together.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// The requests of each node count separately.
    #[default]
    Node,
    /// The requests of all nodes count together.
    Cluster,
}

/// A release that gets more and more of the requests to a host name, as long as it does as well as the
/// baseline: the instances that would get them otherwise, without those of the canary.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Canary {
    /// The new version.
    pub to: Destination,
    /// What keeps a user on the same side.
    pub split_key: RequestKey,
    /// Its shares of the requests, in ascending order. After the last step it gets all.
    #[serde(deserialize_with = "list::<_, _, MESH_STEPS_MAX>")]
    pub steps: Vec<Step>,
    /// A step is judged when both sides have had so many requests in it.
    pub requests_min: u32,
    /// The canary is rolled back if its error rate exceeds the baseline's by more than this many percentage
    /// points.
    pub error_margin_percent: u8,
    /// The canary is rolled back if its p99 latency exceeds the baseline's by more than this percentage, and
    /// also by more than `latency_margin_ms`.
    pub latency_margin_percent: u16,
    /// The canary's p99 latency may always exceed the baseline's by this much, whatever the percentage.
    pub latency_margin_ms: u32,
}

impl Default for Canary {
    fn default() -> Canary {
        Canary {
            to: Destination::default(),
            split_key: RequestKey::Random,
            steps: [5, 25, 50].map(|percent| Step { percent, seconds: 60 }).into(),
            requests_min: 100,
            error_margin_percent: 1,
            latency_margin_percent: 50,
            latency_margin_ms: 10,
        }
    }
}

/// A step of a canary release.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// The share of the requests, from 1 to 99.
    pub percent: u8,
    /// The step lasts at least this long.
    pub seconds: u32,
}

/// How far a canary release has come. It is replicated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// It is in the step with this index.
    Step(u8),
    /// It has passed all steps, and gets all requests.
    Promoted,
    /// It has done worse than the baseline, and gets none.
    RolledBack,
}
