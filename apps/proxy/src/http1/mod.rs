//! The syntax of HTTP/1.1 (RFC 9112). Whatever two parsers might read differently is refused.

mod body;
mod parse;
mod write;

pub(crate) use body::Decoder;
pub(crate) use parse::{
    Persistence, find_block_end, parse_request, parse_response, parse_trailers,
};
pub(crate) use write::{Encoder, write_request, write_response};
