//! Tests of routers, with tables in their JSON form.

mod attempts;
mod limits;
mod rules;
mod splits;

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;

use base::{Instant, NodeId, Prng};
use proxy::{LocalResponse, RequestHead};
use serde_json::{Value, json};

use super::{Decision, Routed, Router};
use crate::config::RouteTable;

const CLIENT: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, 1), 4_000));
const START: Instant = Instant::ORIGIN;

fn node(number: u16) -> NodeId {
    NodeId::new(number).unwrap()
}

fn table(rules: Value) -> Arc<RouteTable> {
    Arc::new(serde_json::from_value(json!({ "rules": rules })).unwrap())
}

fn plain_router() -> Router {
    Router::new("orders".parse().unwrap())
}

fn router(rules: Value) -> Router {
    let mut router = plain_router();
    router.update(node(1), Some(&table(rules)), None, START);
    router
}

/// A head from words such as `GET /a x-user:7`.
fn head(text: &str) -> RequestHead {
    let mut words = text.split(' ');
    let (method, target) = (words.next().unwrap().into(), words.next().unwrap().into());
    let mut head = RequestHead { method, target, authority: "orders".into(), ..Default::default() };
    for (name, value) in words.filter_map(|word| word.split_once(':')) {
        head.fields.add(name, value.as_bytes());
    }
    head
}

fn decide(router: &mut Router, head: &mut RequestHead, now: Instant) -> Decision {
    let decision = router.route(head, CLIENT, &mut Prng::new(now.as_nanos()), now);
    router.check_invariants();
    decision
}

fn forward(router: &mut Router, request: &str) -> (Routed, RequestHead) {
    let mut head = head(request);
    match decide(router, &mut head, START) {
        Decision::Forward(routed) => (routed, head),
        other => panic!("{request}: {other:?}"),
    }
}

fn respond(router: &mut Router, mut head: RequestHead) -> LocalResponse {
    match decide(router, &mut head, START) {
        Decision::Respond { response, .. } => response,
        other => panic!("{head:?}: {other:?}"),
    }
}

/// The label of the rule that forwards a request, or the status of the response.
fn result(router: &mut Router, request: &str) -> String {
    match decide(router, &mut head(request), START) {
        Decision::Forward(routed) => routed.label().to_string(),
        Decision::Respond { response, .. } => response.status.to_string(),
    }
}
