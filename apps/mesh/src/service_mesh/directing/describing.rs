//! What spans say about a request and its attempts.

use alloc::string::String;

use super::{Attempt, Purpose, Request};
use crate::ServiceMesh;
use crate::balancer::Lease;
use crate::config::{InstanceKey, Name};
use crate::routing::RuleLabel;

impl Attempt {
    /// The instance that it goes to, unless that is in another region.
    #[inline]
    pub fn instance(&self) -> Option<InstanceKey> {
        self.lease.as_ref().map(Lease::key)
    }
}

impl ServiceMesh {
    /// The service that a request goes to.
    pub fn service_of(&self, request: &Request) -> Option<Name> {
        match &request.0 {
            Purpose::Forwarded(_, routed, _) => Some(routed.selection.service.clone()),
            Purpose::Mirrored(to, _) | Purpose::Spilled(to, _) => Some(to.service.clone()),
            _ => None,
        }
    }

    /// The rule of a request, with its exact path or longest prefix that matches `path`.
    pub fn rule_of(&self, request: &Request, path: &str) -> Option<(RuleLabel, Option<String>)> {
        match &request.0 {
            Purpose::Forwarded(_, routed, _) => Some(routed.describe(path)),
            Purpose::Answered(host, rule) => self.hosts[(*host)?].router.describe((*rule)?, path),
            _ => None,
        }
    }

    /// The ID of an instance that is still registered.
    pub fn instance_id(&self, service: &Name, key: InstanceKey) -> Option<Name> {
        let instances = &self.registry.service(service.as_str())?.instances;
        instances.iter().find(|it| it.key == key).map(|it| it.id.clone())
    }
}
