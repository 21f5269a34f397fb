//! The servers that the proxy reaches with TLS, by its numbers for them.

use alloc::sync::Arc;
use alloc::vec::Vec;

use mesh::registry::Registry;
use service::Callee;
use tls::Certificate;

#[derive(Default)]
pub(super) struct Callees {
    /// The version of the registry that these come from.
    version: u64,
    all: Vec<(proxy::Callee, Callee)>,
    /// The authorities of all regions.
    pub(super) regions: Arc<[Certificate]>,
}

impl Callees {
    /// Follows the registry, which is never behind the proxy's director.
    #[inline]
    pub(super) fn update(&mut self, registry: &Registry) {
        if self.version != registry.version() {
            self.rebuild(registry);
        }
    }

    #[cold]
    fn rebuild(&mut self, registry: &Registry) {
        let mut all = Vec::new();
        for (name, service) in registry.services() {
            let Some(number) = mesh::callee_for(name, &service.policy) else { continue };
            let host = service.policy.tls_server_name.clone();
            all.push((number, host.map_or_else(|| Callee::Service(name.clone()), Callee::Host)));
        }
        let mut regions = Vec::new();
        for pem in registry.regions().filter_map(|(_, region)| region.ca.as_deref()) {
            // Without a valid authority, no handshake succeeds.
            let anchors = Certificate::parse_all(pem.as_bytes()).unwrap_or_default();
            regions.extend_from_slice(&anchors);
            all.push((
                mesh::callee_of(pem),
                Callee::Region(mesh::federation::SUMMARY_HOST, anchors),
            ));
        }
        *self = Callees { version: registry.version(), all, regions: regions.into() };
    }

    pub(super) fn get(&self, number: proxy::Callee) -> Option<&Callee> {
        self.all.iter().find(|(other, _)| *other == number).map(|(_, callee)| callee)
    }
}
