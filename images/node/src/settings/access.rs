//! Who may use the HTTP interface, and where browsers and etcd clients find the nodes.

use alloc::format;
use alloc::string::String;

use base::NodeId;
use crypto::Digest;

use super::ETCD_PORT;

/// The settings `coterie.http`, `coterie.token_sha256`, `coterie.urls`, `coterie.etcd_urls` and
/// `coterie.etcd_version`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Access {
    /// Whether all requests need the token, and not only changes by browsers.
    pub is_closed: bool,
    /// The hash of the token. The token itself would be visible to everybody on the host.
    pub token: Option<Digest>,
    /// The URLs of the nodes.
    pub urls: Urls,
    /// The URLs for etcd clients, if something forwards their port.
    pub etcd_urls: Option<Urls>,
    /// The version that etcd clients are told.
    pub etcd_version: etcd::Version,
}

impl Access {
    /// Where etcd clients reach the node that has this URL for HTTP. Without the setting, that is unknown if
    /// something forwards the HTTP port: port 2379 of that host may belong to another program.
    pub fn etcd_url(&self, node: NodeId, http_url: &str, is_locked: bool) -> Option<String> {
        let mut url = match (&self.etcd_urls, http_url.strip_prefix("http://")) {
            (Some(urls), _) => urls.as_given(node),
            (None, Some(host)) if !host.contains(':') => format!("{http_url}:{ETCD_PORT}"),
            (None, _) => return None,
        };
        if is_locked && url.starts_with("http:") {
            url.insert("http".len(), 's');
        }
        Some(url)
    }
}

/// The URLs of all nodes, including future ones: text around a number that depends on the node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Urls {
    before: String,
    offset: u16,
    after: String,
}

/// The addresses on the cluster's network.
impl Default for Urls {
    fn default() -> Urls {
        Urls { before: "http://10.77.0.".into(), offset: 0, after: String::new() }
    }
}

impl Urls {
    pub(super) const SYNTAX: &str = "a URL in lower case without a path, with {id} or {NUMBER+id} in its \
        host or port, such as http://127.0.0.1:{8100+id}";
    const MAX_BYTES: usize = 100;

    /// The result goes into header fields, so it has only the characters of host names and ports.
    pub(super) fn parse(text: &str) -> Option<Urls> {
        let (before, rest) = text.split_once('{').filter(|_| text.len() <= Urls::MAX_BYTES)?;
        let (sum, after) = rest.split_once("id}")?;
        let offset = if sum.is_empty() { 0 } else { sum.strip_suffix('+')?.parse().ok()? };
        let urls = Urls { before: before.into(), offset, after: after.into() };
        let last = urls.of(NodeId::new(254)?);
        let authority = last.strip_prefix("http://").or(last.strip_prefix("https://"))?;
        let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
        let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-');
        let is_port = port.parse::<u16>().is_ok() && !port.starts_with(['+', '0']);
        (!host.is_empty() && host.bytes().all(is_plain) && is_port).then_some(urls)
    }

    fn as_given(&self, node: NodeId) -> String {
        let number = u32::from(self.offset) + u32::from(node.get());
        format!("{}{number}{}", self.before, self.after)
    }

    pub(super) fn host(&self, node: NodeId) -> String {
        self.as_given(node).split(['/', ':']).nth(3).unwrap_or_default().into()
    }

    /// The URL of a node, as a browser writes it in `Origin`: without a default port.
    pub(crate) fn of(&self, node: NodeId) -> String {
        let url = self.as_given(node);
        let default_port = if url.starts_with("https") { ":443" } else { ":80" };
        url.strip_suffix(default_port).unwrap_or(&url).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    fn access(words: &str) -> Result<Access, String> {
        let line = format!("coterie.id=1 coterie.cluster=1 coterie.peers=1 {words}");
        Settings::parse(&line).map(|it| it.access).map_err(|error| error.to_string())
    }

    #[test]
    fn one_setting_names_all_nodes() {
        let url = |words: &str| access(words).map(|it| it.urls.of(NodeId::new(12).unwrap()));
        assert_eq!(url("").unwrap(), "http://10.77.0.12");
        for (pattern, expected) in [
            ("http://127.0.0.1:{8100+id}", "http://127.0.0.1:8112"),
            ("https://node-{id}.example:443", "https://node-12.example"),
            ("http://192.0.2.{100+id}:8080", "http://192.0.2.112:8080"),
            ("http://a:{65281+id}", "http://a:65293"),
        ] {
            assert_eq!(url(&format!("coterie.urls={pattern}")).unwrap(), expected);
        }
        let long = |bytes: usize| format!("http://{{id}}{}", "a".repeat(bytes - 11));
        assert!(url(&format!("coterie.urls={}", long(100))).is_ok());
        let invalid = "http://a ftp://{id} http://{id}/ http://{id}{id} http://A{id} http://a:{65282+id} \
            http://{-1+id} http://:{id} http://{id};script-src http://u@{id} http://{id}: {id}";
        for pattern in invalid.split(' ').chain([&*long(101), &*long(2_000), ""]) {
            let error = url(&format!("coterie.urls={pattern}")).expect_err(pattern);
            assert!(error.contains("with {id} or {NUMBER+id}"), "{error}");
        }
    }

    #[test]
    fn etcd_clients_are_only_sent_to_ports_of_nodes() {
        let forwarded = "coterie.etcd_urls=http://127.0.0.1:{2378+id}";
        for (words, http, is_locked, expected) in [
            ("", "http://192.0.2.7", false, Some("http://192.0.2.7:2379")),
            ("", "http://a.example", true, Some("https://a.example:2379")),
            ("", "http://127.0.0.1:8102", false, None),
            ("", "https://a.example", false, None),
            (forwarded, "", false, Some("http://127.0.0.1:2380")),
            (forwarded, "", true, Some("https://127.0.0.1:2380")),
            ("coterie.etcd_urls=https://e{id}:443", "", true, Some("https://e2:443")),
        ] {
            let url = access(words).unwrap().etcd_url(NodeId::new(2).unwrap(), http, is_locked);
            assert_eq!(url.as_deref(), expected);
        }
    }

    #[test]
    fn a_closed_node_needs_a_token() {
        let hash = Digest::of(b"secret");
        let closed = access(&format!("coterie.http=token coterie.token_sha256={hash}")).unwrap();
        assert_eq!((closed.is_closed, closed.token), (true, Some(hash)));
        assert_eq!(access("coterie.http=open"), Ok(Access::default()));
        let error = |words: &str| access(words).unwrap_err();
        assert_eq!(error("coterie.http=token"), "setting 'coterie.token_sha256=…' is missing");
        assert!(error("coterie.http=closed").contains("open or token"));
        for digits in ["a".repeat(63), "a".repeat(65), "+a".repeat(32), "é".repeat(32)] {
            assert!(error(&format!("coterie.token_sha256={digits}")).contains("64 hexadecimal"));
        }
    }
}
