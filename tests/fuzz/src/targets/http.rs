//! Requests of HTTP clients.

use net::http::{BodyRule, PUT_MAX_BYTES, Parser, Request, RequestError};

use crate::input::Input;

/// More than a header, and a line of the chunked coding.
const MEMORY_MAX_BYTES: usize = 16 * 1024 + PUT_MAX_BYTES;

pub(super) fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let length = usize::from(input.u16()).max(1);
    let bytes = input.rest();
    assert_eq!(parse(bytes, usize::MAX), parse(bytes, length), "pieces of {length} bytes");
}

/// Parses requests that arrive in pieces of this length, until there is an error.
fn parse(bytes: &[u8], length: usize) -> (Vec<Request>, Option<RequestError>) {
    let (mut parser, mut requests) = (Parser::new(body_rule), Vec::new());
    for mut piece in bytes.chunks(length) {
        while !piece.is_empty() {
            match parser.receive(piece) {
                Ok((taken, request)) => {
                    assert!(taken > 0, "it makes progress");
                    piece = &piece[taken..];
                    requests.extend(request.inspect(check));
                }
                Err(error) => {
                    assert!((400..600).contains(&error.status()));
                    return (requests, Some(error));
                }
            }
            assert!(parser.bytes() <= MEMORY_MAX_BYTES.min(bytes.len()));
            if let Some(request) = parser.take_expectation() {
                check(request);
                assert!(request.content.is_empty(), "the client does not wait");
            }
        }
    }
    (requests, None)
}

fn body_rule(request: &Request) -> Option<BodyRule> {
    let is_upload = request.method == "PUT" && request.path.starts_with("/v1/images/");
    is_upload.then_some(BodyRule { max_bytes: 16 << 20, is_in_parts: true })
}

fn check(request: &Request) {
    assert!(request.content.len() <= request.content_max_bytes());
    assert!(
        request.select(7, 100).part.is_none_or(|part| part.start < part.end && part.end <= 100)
    );
    assert!(request.parameters().all(|(name, _)| !name.contains(['&', '='])));
    assert!(request.path.starts_with('/') || request.path == "*");
    assert!(!request.method.is_empty() && request.method.is_ascii());
}
