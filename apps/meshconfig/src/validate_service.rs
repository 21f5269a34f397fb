//! What makes a policy or an instance valid.

use base::limits::MESH_SERVICE_INSTANCES_MAX;

use crate::error::{Validity, at_most, in_range, nested, require};
use crate::timeouts::optional_limit;
use crate::{Breaker, HealthCheck, Protocol, RequestKey, ServiceInstance, TrafficPolicy, syntax};

pub(crate) const MINUTE_MS: u32 = 60_000;
pub(crate) const HOUR_MS: u32 = 60 * MINUTE_MS;
pub(crate) const DAY_SECONDS: u32 = 24 * 60 * 60;

/// The ports on which a node listens itself.
const NODE_PORTS: [u16; 3] = [80, 6379, 8080];

/// From here on, ports are those of outgoing connections.
const FIRST_EPHEMERAL_PORT: u32 = 49_152;

impl TrafficPolicy {
    /// Checks the settings. The registry checks that the port is free.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn validate(&self) -> Validity {
        let is_tcp = self.protocol == Protocol::Tcp;
        if let Some(port) = self.port {
            require(is_tcp, "port", "needs the protocol tcp; HTTP services are reached by name")?;
            in_range("port", port.into(), 1..=FIRST_EPHEMERAL_PORT - 1)?;
            require(
                !NODE_PORTS.contains(&port),
                "port",
                "must not be 80, 6379 or 8080, which nodes use",
            )?;
        }
        syntax::request_key("hash_key", &self.hash_key)?;
        require(
            !is_tcp || matches!(self.hash_key, RequestKey::Client | RequestKey::Random),
            "hash_key",
            "must be client or random with the protocol tcp, which has no requests",
        )?;
        require(
            matches!(self.hash_load_percent, 0 | 101..=1_000),
            "hash_load_percent",
            "must be between 101 and 1000, or 0 for no bound",
        )?;
        in_range("slow_start_ms", self.slow_start_ms, 0..=HOUR_MS)?;
        in_range("panic_percent", self.panic_percent.into(), 0..=100)?;
        in_range("subset_size", self.subset_size.into(), 0..=MESH_SERVICE_INSTANCES_MAX as u32)?;
        in_range("requests_max", self.requests_max, 0..=1_000_000)?;
        optional_limit("connect_timeout_ms", self.connect_timeout_ms, MINUTE_MS)?;
        self.timeouts().validate()?;
        in_range("streams_max", self.streams_max, 0..=1_000_000)?;
        in_range("head_max_bytes", self.head_max_bytes, 1_024..=128 * 1_024)?;
        require(
            !self.check.grpc || self.protocol != Protocol::Http,
            "check.grpc",
            "needs the protocol grpc or tcp",
        )?;
        if let Some(name) = &self.tls_server_name {
            let is_host = base::Host::parse(name).is_some();
            require(
                is_host,
                "tls_server_name",
                "must be a host name or an IPv4 address, without a port",
            )?;
            require(
                !self.instance_tls,
                "tls_server_name",
                "must not be combined with instance_tls",
            )?;
        }
        nested("callers", self.callers.validate())?;
        nested("check", self.check.validate())?;
        nested("breaker", self.breaker.validate())
    }
}

impl HealthCheck {
    fn validate(&self) -> Validity {
        if let Some(path) = &self.path {
            syntax::target("path", path)?;
            require(!self.grpc, "path", "must not be combined with grpc")?;
        }
        if let Some(service) = &self.grpc_service {
            require(self.grpc, "grpc_service", "needs grpc = true")?;
            at_most("grpc_service", service.len(), 256, "bytes")?;
        }
        if let Some(name) = &self.identity_header {
            syntax::header_name("identity_header", name)?;
            require(
                self.path.is_some() || self.grpc,
                "identity_header",
                "needs a path or grpc, or there is no response to check",
            )?;
        }
        in_range("interval_ms", self.interval_ms, 100..=HOUR_MS)?;
        in_range("timeout_ms", self.timeout_ms, 10..=MINUTE_MS)?;
        in_range("rise", self.rise.into(), 1..=100)?;
        in_range("fall", self.fall.into(), 1..=100)
    }
}

impl Breaker {
    fn validate(&self) -> Validity {
        in_range("success_percent", self.success_percent.into(), 0..=100)?;
        in_range("backoff_ms", self.backoff_ms, 10..=HOUR_MS)?;
        require(
            self.backoff_max_ms >= self.backoff_ms,
            "backoff_max_ms",
            "must be at least backoff_ms",
        )?;
        in_range("backoff_max_ms", self.backoff_max_ms, 10..=HOUR_MS)
    }
}

impl ServiceInstance {
    /// Checks the settings.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn validate(&self) -> Validity {
        in_range("capacity", self.capacity.into(), 1..=u16::MAX.into())?;
        syntax::metadata(&self.metadata)?;
        self.ttl_seconds.map_or(Ok(()), |ttl| in_range("ttl_seconds", ttl, 1..=DAY_SECONDS))
    }
}
