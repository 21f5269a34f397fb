//! What the names in `/net` mean, and whether a container may connect to them.
//!
//! ```text
//! NAME               one instance of a service
//! http:NAME          the mesh, as an HTTP client of the service, to which its rules apply
//! HOST:PORT          an outside host if the container lists it, and otherwise as NAME
//! http:HOST:PORT     an outside host if the container lists it, and otherwise as http:NAME
//! https:HOST:PORT    an outside host, with TLS by the node
//! ```

use alloc::format;
use alloc::string::{String, ToString};

use sched::Name;
use sched::spec::Template;

/// The other end of a connection that a program opens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Callee {
    Instance(Name),
    /// A service or a route table.
    Http(Name),
    Outside {
        host: Name,
        port: u16,
        has_tls: bool,
    },
}

impl Callee {
    /// Parses what follows `/net/`. The error is for the replica's log.
    pub(crate) fn of(address: &str, template: &Template) -> Result<Callee, String> {
        let is_port = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let (scheme, rest) = match address.split_once(':') {
            Some((scheme @ ("http" | "https"), rest)) if !is_port(rest) => (scheme, rest),
            _ => ("", address),
        };
        let malformed =
            || format!("cannot connect to '{address}': expected a service, or HOST:PORT");
        let (host, port) = match rest.split_once(':') {
            Some((host, port)) => (host, Some(port.parse::<u16>().map_err(|_| malformed())?)),
            None => (rest, None),
        };
        let host = Name::of_host(host).map_err(|_| malformed())?;
        match (scheme, port) {
            (_, Some(port)) if template.may_reach(host.as_str(), port) => {
                Ok(Callee::Outside { host, port, has_tls: scheme == "https" })
            }
            ("", _) if host.is_label() => Ok(Callee::Instance(host)),
            ("http", _) if host.is_label() => Ok(Callee::Http(host)),
            (_, None) => Err(malformed()),
            (_, Some(port)) => {
                let entry = if matches!(port, 80 | 443) { host.to_string() } else { rest.into() };
                let other = if host.is_label() { ", or use http:// for a service" } else { "" };
                Err(format!(
                    "may not connect to {rest}: add --allow-host {entry} (outside_hosts){other}"
                ))
            }
        }
    }

    pub(crate) fn host(&self) -> &Name {
        let (Callee::Instance(host) | Callee::Http(host) | Callee::Outside { host, .. }) = self;
        host
    }

    /// A line for the log about a refusal of the proxy, whose reason names an outside host already.
    pub(crate) fn explain(&self, reason: &str) -> String {
        match self {
            Callee::Outside { .. } => format!("cannot connect to {reason}"),
            _ => format!("cannot connect to {}: {reason}", self.host()),
        }
    }

    /// The request that asks this node's proxy for the connection.
    pub(crate) fn request(&self, caller: &Name) -> String {
        let (port, kind) = match *self {
            Callee::Instance(_) => (1, None),
            Callee::Http(_) => (1, Some("http")),
            Callee::Outside { port, has_tls, .. } => {
                (port, Some(if has_tls { "outside-tls" } else { "outside" }))
            }
        };
        let host = self.host();
        let kind =
            kind.map(|kind| format!("{}: {kind}\r\n", proxy::CALL_FIELD)).unwrap_or_default();
        let caller_field = proxy::CALLER_FIELD;
        format!(
            "CONNECT {host}:{port} HTTP/1.1\r\nHost: {host}\r\n{caller_field}: {caller}\r\n{kind}\r\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn callee(address: &str) -> Result<Callee, String> {
        let outside_hosts = ["api.example.com", "db:5432"].map(String::from).into();
        Callee::of(address, &Template { outside_hosts, ..Template::default() })
    }

    #[test]
    fn only_listed_hosts_are_outside() {
        let name = |text| Name::of_host(text).unwrap();
        let outside = |host, port, has_tls| Callee::Outside { host: name(host), port, has_tls };
        for (address, expected) in [
            ("db", Callee::Instance(name("db"))),
            ("db:5433", Callee::Instance(name("db"))),
            ("http:80", Callee::Instance(name("http"))),
            ("http:web", Callee::Http(name("web"))),
            ("http:web:8080", Callee::Http(name("web"))),
            ("db:5432", outside("db", 5432, false)),
            ("http:api.example.com:80", outside("api.example.com", 80, false)),
            ("https:api.example.com:443", outside("api.example.com", 443, true)),
        ] {
            assert_eq!(callee(address), Ok(expected), "{address}");
        }
    }

    #[test]
    fn a_refusal_says_what_to_do() {
        for (address, expected) in [
            ("https:www.example.com:443", "add --allow-host www.example.com ("),
            ("api.example.com:25", "add --allow-host api.example.com:25 ("),
            ("https:web:443", "or use http://"),
            ("api.example.com", "expected a service, or HOST:PORT"),
            ("https:api.example.com", "expected"),
            ("db:65536", "expected"),
            ("ftp:db:21", "expected"),
            (":", "expected"),
        ] {
            assert!(callee(address).unwrap_err().contains(expected), "{address}");
        }
    }
}
