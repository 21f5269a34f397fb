//! What would become of a request.

use core::net::SocketAddr;

use base::Instant;
use proxy::RequestHead;

use super::{Host, ServiceMesh};
use crate::balancer::{Choice, Preview};
use crate::routing::{self, Action, Explanation};

/// The decisions about a request, which is not sent.
pub struct Explained<'a> {
    /// Its host name.
    pub host: &'a Host,
    /// The rules.
    pub routing: Explanation,
    /// If it is forwarded to a service that exists: that service, and the choice among its instances.
    pub balancing: Option<(&'a Host, Preview)>,
}

impl ServiceMesh {
    /// Explains a request without counting or changing anything. Returns `None` if its host is unknown.
    pub fn explain(
        &self,
        head: &RequestHead,
        client: SocketAddr,
        now: Instant,
    ) -> Option<Explained<'_>> {
        let host = self
            .host(&routing::host_name(&head.authority)?)
            .filter(|host| host.takes_requests())?;
        let routing = host.router.explain(head, client, now);
        let mut balancing = None;
        if let Action::Forward { selection, head, .. } = &routing.action
            && let Some(service) =
                self.host(selection.service.as_str()).filter(|it| it.protocol.is_some())
        {
            let hash = service
                .hash_key
                .as_ref()
                .and_then(|key| routing::hash_key(key, Some(head), client));
            let (include, exclude) = (&selection.include, &selection.exclude);
            let choice = Choice { include, exclude, hash: hash.unwrap_or(0), tried: &[] };
            let mut preview = service.balancer.preview(&choice, now);
            if service.hash_key.is_some() && hash.is_none() {
                preview.outcome = preview.outcome.map(|_| None);
            }
            balancing = Some((service, preview));
        }
        Some(Explained { host, routing, balancing })
    }
}
