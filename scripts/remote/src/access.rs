//! The addresses and the secrets with which a remote cluster is reached.

use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};

use anyhow::Context;
use api::transport::Credentials;
use serde::{Deserialize, Serialize};
use tls::Certificate;

/// The message for a command that lacks a token.
pub const NO_TOKEN: &str =
    "this needs the cluster's token; give it with --token-file FILE, or in COTERIE_TOKEN";
/// The message for a locked cluster whose authority is unknown.
pub(crate) const NO_AUTHORITY: &str = "this needs the current certificate of the cluster's authority, which \
    'ca' prints; give it with --ca-file FILE, or name the file in COTERIE_CA. 'context add --key FILE' \
    derives it from the master key";

/// How to reach a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Access {
    /// The URLs of some of the cluster's nodes.
    pub endpoints: Vec<String>,
    /// The token of the cluster, or of a user.
    pub token: Option<String>,
    /// The cluster's identity, if that is known: addresses pass on to other machines.
    pub cluster: Option<String>,
    /// The certificates of the cluster's authority, in PEM. With them, commands use TLS.
    pub ca: Option<String>,
    /// The text of the cluster's master key.
    pub key: Option<String>,
    /// Whether this computer has exported the cluster, and has yet to found it. This is never set again, so
    /// machines that are rebuilt from the same files are not founded a second time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unfounded: bool,
}

impl Access {
    /// The token, and the authorities if they are valid.
    pub(crate) fn credentials(&self) -> Credentials {
        let anchors = self.ca.as_ref().and_then(|pem| Certificate::parse_all(pem.as_bytes()).ok());
        Credentials { token: self.token.clone(), anchors: anchors.unwrap_or_default() }
    }
}

/// Checks the form of `--endpoint`, and returns it as a URL.
///
/// # Errors
/// What is expected.
pub fn parse_endpoint(text: &str) -> Result<String, &'static str> {
    let scheme = if text.starts_with("https://") { "https://" } else { "http://" };
    let authority = text.strip_prefix(scheme).unwrap_or(text).trim_end_matches('/');
    let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
    let is_host = host.parse::<Ipv4Addr>().is_ok() || base::host::is_host_name(host);
    match is_host && port.parse::<std::num::NonZeroU16>().is_ok() {
        true => Ok(format!("{scheme}{authority}")),
        false => Err(
            "expected http://HOST[:PORT] or https://HOST[:PORT], with an IPv4 address or a DNS name",
        ),
    }
}

/// Looks up the address of an endpoint.
///
/// # Errors
/// If it is malformed, or has no IPv4 address.
pub fn resolve(url: &str) -> anyhow::Result<SocketAddr> {
    let url = parse_endpoint(url).map_err(anyhow::Error::msg)?;
    let (_, authority) = url.split_once("://").unwrap_or_default();
    let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
    (host, port.parse()?)
        .to_socket_addrs()?
        .find(SocketAddr::is_ipv4)
        .context("it has no IPv4 address")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_host_and_perhaps_a_port() {
        for text in ["192.0.2.1", "http://192.0.2.1", "http://192.0.2.1/"] {
            assert_eq!(parse_endpoint(text).unwrap(), "http://192.0.2.1");
            assert_eq!(resolve(text).unwrap().to_string(), "192.0.2.1:80");
        }
        assert_eq!(parse_endpoint("a.example:8101").unwrap(), "http://a.example:8101");
        assert_eq!(
            resolve("https://192.0.2.1").unwrap().port(),
            80,
            "nodes take TLS on the same port"
        );
        for text in
            ["", "http://", "a:0", "a:65536", "a:", "a/v1", "u@a", "ftp://a", "a b", "[::1]"]
        {
            assert!(parse_endpoint(text).is_err(), "{text}");
        }
    }
}
