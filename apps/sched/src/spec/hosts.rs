//! The hosts outside the cluster that a container may reach.

use core::net::Ipv4Addr;

use crate::Name;

/// The ports of an entry that names none.
const WEB_PORTS: [u16; 2] = [80, 443];

/// An entry of [`super::Template::outside_hosts`]: `HOST` or `HOST:PORT`. The host is an IPv4 address, a
/// name, or `*.DOMAIN`.
pub(super) struct HostPattern<'a> {
    host: &'a str,
    port: Option<u16>,
}

impl HostPattern<'_> {
    pub(super) fn parse(text: &str) -> Result<HostPattern<'_>, &'static str> {
        if text.contains('/') {
            return Err("expected HOST or HOST:PORT, without a scheme or a path");
        }
        let (host, port) = text.split_once(':').map_or((text, None), |it| (it.0, Some(it.1)));
        let port = port.map(|port| port.parse().ok().filter(|it| *it > 0));
        let port = port.map(|it| it.ok_or("the port must be between 1 and 65535")).transpose()?;
        Name::of_host(host)?;
        let ends_with_number =
            host.rsplit('.').take(1).flat_map(str::bytes).all(|it| it.is_ascii_digit());
        if ends_with_number && host.parse::<Ipv4Addr>().is_err() {
            return Err("an address has four numbers and no *");
        }
        Ok(HostPattern { host, port })
    }

    /// `host` is in lower case, and has no dot at its end.
    pub(super) fn matches(&self, host: &str, port: u16) -> bool {
        let is_host = match self.host.strip_prefix('*') {
            Some(domain) => host.len() > domain.len() && host.ends_with(domain),
            None => host == self.host,
        };
        is_host && self.port.map_or(WEB_PORTS.contains(&port), |own| own == port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_allows_its_hosts_and_ports_and_no_others() {
        for (entry, host, port, expected) in [
            ("api.example.com", "api.example.com", 443, true),
            ("api.example.com", "api.example.com", 80, true),
            ("api.example.com", "api.example.com", 8080, false),
            ("api.example.com", "x.api.example.com", 443, false),
            ("db.example.com:5432", "db.example.com", 5432, true),
            ("db.example.com:5432", "db.example.com", 443, false),
            ("*.example.com", "a.b.example.com", 443, true),
            ("*.example.com", "example.com", 443, false),
            ("*.example.com", ".example.com", 443, false),
            ("*.example.com", "badexample.com", 443, false),
            ("*.example.com", "a.example.com.example.net", 443, false),
            ("192.0.2.1:25", "192.0.2.1", 25, true),
        ] {
            assert_eq!(
                HostPattern::parse(entry).unwrap().matches(host, port),
                expected,
                "{entry} {host}"
            );
        }
    }

    #[test]
    fn malformed_entries_are_refused() {
        let entries = [
            "",
            "*",
            "*.",
            "a.*.com",
            "https://a.com",
            "a.com:",
            "a.com:0",
            "a.com:65536",
            "A.com",
        ];
        for entry in entries.into_iter().chain(["a b", "*.0.2.1", "192.0.2", "::1", "a..com"]) {
            assert!(HostPattern::parse(entry).is_err(), "{entry}");
        }
    }
}
