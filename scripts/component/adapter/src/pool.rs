//! Tells the node what this instance is doing, so that the node can run several instances beside each other,
//! and replace one that fails.

use crate::system;

/// The node's own kinds of `fd_advise`.
const JOIN: u32 = 256;
const BEGIN: u32 = 257;
const END: u32 = 258;
const PARK: u32 = 259;

fn advise(fd: u32, advice: u32, flag: bool) -> bool {
    system::fd_advise(fd, flag.into(), 0, advice).is_ok()
}

/// Shares the listener with the other instances. Returns false if the node has no pools.
pub fn join(listener: u32, is_stateless: bool) -> bool {
    advise(listener, JOIN, is_stateless)
}

/// From now on, the node answers this client if the instance fails before it has begun a response.
pub fn begin_request(client: u32, allows_body: bool) {
    advise(client, BEGIN, allows_body);
}

pub fn end_request(client: u32) {
    advise(client, END, false);
}

/// Gives a connection back to the listener, between two requests. Returns whether the descriptor is gone.
pub fn park(client: u32) -> bool {
    advise(client, PARK, false)
}
