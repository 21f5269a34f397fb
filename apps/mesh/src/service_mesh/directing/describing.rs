//! What spans say about a request and its attempts.

use alloc::string::String;

use super::{Attempt, Purpose, Request};
use crate::ServiceMesh;
use crate::balancer::Lease;
use crate::config::{InstanceKey, Name};
use crate::routing::{MatchedRule, RuleLabel};

impl Attempt {
    /// The instance that it goes to, unless that is in another region.
    #[inline]
    pub fn instance(&self) -> Option<InstanceKey> {
        self.lease.as_ref().map(Lease::key)
    }
}

/// What the mesh has decided about a request. It outlasts the request, and may move to another processor.
pub struct Decisions {
    /// The service that the request goes to.
    pub service: Option<Name>,
    rule: Option<MatchedRule>,
}

impl Decisions {
    /// The rule of the request, with its exact path or longest prefix that matches `path`.
    pub fn rule(&self, path: &str) -> Option<(RuleLabel, Option<String>)> {
        self.rule.as_ref().map(|rule| rule.describe(path))
    }
}

impl ServiceMesh {
    /// What has been decided about a request.
    pub fn decisions(&self, request: &Request) -> Decisions {
        let (selection, rule) = match &request.0 {
            Purpose::Forwarded(_, routed, _) => (Some(&routed.selection), Some(routed.matched())),
            Purpose::Mirrored(to, _) | Purpose::Spilled(to, _) => (Some(to), None),
            Purpose::Answered(Some(host), Some(rule)) => {
                (None, self.hosts[*host].router.matched(*rule))
            }
            _ => (None, None),
        };
        Decisions { service: selection.map(|it| it.service.clone()), rule }
    }

    /// The ID of an instance that is still registered.
    pub fn instance_id(&self, service: &Name, key: InstanceKey) -> Option<Name> {
        let instances = &self.registry.service(service.as_str())?.instances;
        instances.iter().find(|it| it.key == key).map(|it| it.id.clone())
    }
}
