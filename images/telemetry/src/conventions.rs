//! OpenTelemetry's semantic conventions for the spans of HTTP and gRPC.

use alloc::format;
use alloc::string::String;
use core::net::SocketAddr;

use trace::Description;

/// The attribute with the status of a response.
pub const STATUS: &str = "http.response.status_code";
/// Stands for what may be a secret.
pub const REDACTED: &str = "REDACTED";
/// Stands for a method that a client may have made up.
const OTHER: &str = "_OTHER";
/// So much of each part of a request is kept while it lasts.
const PART_MAX_BYTES: usize = 256;

const METHODS: [&str; 10] =
    ["GET", "POST", "PUT", "DELETE", "HEAD", "PATCH", "OPTIONS", "CONNECT", "TRACE", "QUERY"];

/// The statuses of gRPC, in the order of their numbers.
const GRPC_STATUSES: &str = "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND \
    ALREADY_EXISTS PERMISSION_DENIED RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE \
    UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED";
const UNIMPLEMENTED: u8 = 12;

/// Parts of a request's head, in one small allocation.
#[derive(Clone, Debug, Default)]
pub struct Excerpt {
    text: String,
    ends: [u16; Excerpt::PARTS],
    count: u8,
}

impl Excerpt {
    const PARTS: usize = 5;

    /// Copies the first parts.
    pub fn new(parts: &[&str]) -> Excerpt {
        let bytes = parts.iter().map(|part| part.len().min(PART_MAX_BYTES)).sum();
        let mut excerpt = Excerpt { text: String::with_capacity(bytes), ..Excerpt::default() };
        parts.iter().for_each(|part| excerpt.push(part));
        excerpt
    }

    /// Adds the start of a part.
    ///
    /// # Panics
    /// If it is the sixth.
    #[inline]
    pub fn push(&mut self, part: &str) {
        self.text.push_str(&part[..part.floor_char_boundary(PART_MAX_BYTES)]);
        self.ends[usize::from(self.count)] = self.text.len() as u16;
        self.count += 1;
    }

    /// A part; empty if it was not added.
    #[inline]
    pub fn get(&self, index: usize) -> &str {
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        self.text.get(start.into()..self.ends[index].into()).unwrap_or_default()
    }
}

/// Names the span of an HTTP request. The route may be empty.
pub fn describe_method(span: &mut Description, method: &str, route: &str) {
    let name = if METHODS.contains(&method) {
        span.text("http.request.method", method);
        method
    } else {
        span.text("http.request.method", OTHER).text("http.request.method_original", method);
        "HTTP"
    };
    span.name = if route.is_empty() { name.into() } else { format!("{name} {route}") };
    span.text("http.route", route);
}

/// Adds who has sent a request, and to which host. That may be empty.
pub fn describe_parties(span: &mut Description, client: Option<SocketAddr>, authority: &str) {
    let with_port =
        authority.rsplit_once(':').and_then(|it| Some((it.0, it.1.parse::<u16>().ok()?)));
    span.text("server.address", with_port.map_or(authority, |it| it.0).trim_matches(['[', ']']));
    if let Some((_, port)) = with_port {
        span.integer("server.port", port.into());
    }
    if let Some(client) = client {
        span.display("client.address", &client.ip().to_canonical());
    }
}

/// A query without its values. No list of names would cover the secrets of all applications.
pub fn redact_query(query: &str) -> String {
    let mut redacted = String::new();
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        // A token without a name may end with the padding of Base64.
        let name = parameter.trim_end_matches('=').find('=').map_or("", |end| &parameter[..=end]);
        redacted.extend([if redacted.is_empty() { "" } else { "&" }, name, REDACTED]);
    }
    redacted
}

/// Names the span of a gRPC call to this path.
pub fn describe_call(span: &mut Description, path: &str, status: u8) {
    let method = path.strip_prefix('/').unwrap_or(path);
    span.text("rpc.system.name", "grpc").text("rpc.status_code", grpc_status_name(status));
    if status == UNIMPLEMENTED {
        span.text("rpc.method", OTHER).text("rpc.method_original", method).name = "grpc".into();
    } else {
        span.text("rpc.method", method).name = method.into();
    }
}

/// The name of a status of gRPC, such as `INTERNAL`.
pub fn grpc_status_name(status: u8) -> &'static str {
    GRPC_STATUSES.split(' ').nth(status.into()).unwrap_or("UNKNOWN")
}

/// Whether a status of gRPC fails the span of a server. That of a client fails with any but `OK`.
#[inline]
pub fn is_grpc_server_error(status: u8) -> bool {
    matches!(status, 2 | 4 | UNIMPLEMENTED..=15 | 17..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_keeps_only_its_names() {
        assert_eq!(redact_query("sig=a=b&&c2VjcmV0==&secret"), "sig=REDACTED&REDACTED&REDACTED");
        assert_eq!(redact_query(""), "");
    }

    #[test]
    fn long_parts_are_cut_between_characters() {
        let excerpt = Excerpt::new(&[&"a".repeat(256), &"a".repeat(257), "", &"€".repeat(30_000)]);
        assert_eq!([0, 1, 2, 3, 4].map(|index| excerpt.get(index).len()), [256, 256, 0, 255, 0]);
    }

    #[test]
    fn six_statuses_of_grpc_blame_the_server() {
        let errors = (0..=16).filter(|it| is_grpc_server_error(*it)).map(grpc_status_name);
        assert_eq!(
            errors.collect::<Vec<_>>().join(" "),
            "UNKNOWN DEADLINE_EXCEEDED UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS"
        );
    }
}
