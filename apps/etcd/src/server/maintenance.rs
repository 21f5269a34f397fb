//! Calls and pages about the cluster and the node.

use alloc::format;
use alloc::vec::Vec;

use acl::{Denied, Refusal};
use etcdapi::{
    Method, alarm_request, auth_status_response, authenticate_response, member,
    member_list_response,
};
use http1::RequestHead;
use keyspace::CELL_BYTES;
use protobuf::Encoder;

use super::host::{Facts, Member};
use super::login;
use super::turn::{Stop, Turn};
use crate::encode::numbers;
use crate::error::Error;
use crate::request::Fields;

/// Kubernetes only asks for the progress of watches from this version on.
const VERSION: &str = "3.5.13";
const VERSIONS: &str = r#"{"etcdserver":"3.5.13","etcdcluster":"3.5.0"}"#;
const ACTIVATE: u64 = 1;

/// The status, the type and the content.
pub(super) fn page(head: &RequestHead, facts: &Facts) -> (u16, &'static str, &'static str) {
    const JSON: &str = "application/json";
    const TEXT: &str = "text/plain; charset=utf-8";
    let (path, query) = head.target.split_once('?').unwrap_or((&head.target, ""));
    let is_healthy = facts.leader.is_some() || query.split('&').any(|it| it == "serializable=true");
    match (path, is_healthy) {
        ("/version", _) => (200, JSON, VERSIONS),
        ("/health", true) => (200, JSON, r#"{"health":"true","reason":""}"#),
        ("/health", false) => (503, JSON, r#"{"health":"false","reason":"RAFT NO LEADER"}"#),
        ("/livez", _) | ("/readyz", true) => (200, TEXT, "ok\n"),
        ("/readyz", false) => (503, TEXT, "no leader\n"),
        _ => (
            404,
            TEXT,
            "this port has version 3 of etcd's API; the console and /metrics are on the HTTP port\n",
        ),
    }
}

pub(super) fn answer(turn: &mut Turn<'_>, request: &[u8]) -> Result<(), Stop> {
    turn.await_room()?;
    let (request, mut out) = (Fields::of(request), turn.header(turn.revision()));
    match turn.call.method {
        Method::MemberList => {
            if request.flag(etcdapi::member_list_request::LINEARIZABLE) {
                turn.await_confirmation()?;
            }
            turn.host.members().iter().for_each(|member| write_member(member, &mut out));
        }
        Method::Status => write_status(turn, &mut out),
        Method::Alarm => {
            Error::Unsupported.unless(request.bits(alarm_request::ACTION) != ACTIVATE)?
        }
        Method::Authenticate => {
            turn.await_confirmation()?;
            let token = login::authenticate(&request, turn.machine().policy(), turn.facts);
            if token == Err(Error::WrongPassword) {
                let (address, reason) = (turn.peer.address, Denied::Credential);
                turn.host.note_refusal(Refusal { user: "".into(), address, reason });
            }
            Encoder(&mut out).text(authenticate_response::TOKEN, &token?);
        }
        Method::AuthStatus => {
            use auth_status_response::{AUTH_REVISION, ENABLED};
            let policy = turn.machine().policy();
            let is_enabled = login::is_enabled(policy, turn.facts);
            numbers(
                &mut out,
                &[(ENABLED, is_enabled.into()), (AUTH_REVISION, policy.revision().into())],
            );
        }
        // Cells do not fragment.
        _ => {}
    }
    turn.send(out);
    Ok(())
}

fn write_member(Member { id, url, is_learner }: &Member, out: &mut Vec<u8>) {
    let start = Encoder(out).open(member_list_response::MEMBERS);
    numbers(out, &[(member::ID, id.get().into()), (member::IS_LEARNER, (*is_learner).into())]);
    Encoder(out).text(member::NAME, &format!("node-{id}"));
    if let Some(url) = url {
        Encoder(out).text(member::CLIENT_URLS, url);
    }
    Encoder(out).close(start);
}

fn write_status(turn: &Turn<'_>, out: &mut Vec<u8>) {
    use etcdapi::status_response as it;
    let (Facts { node, leader, term, .. }, machine) = (*turn.facts, turn.machine());
    // Clients divide by the size.
    let bytes =
        (machine.memory_bytes() + machine.keyspace().history_cells() * CELL_BYTES).max(CELL_BYTES);
    let is_learner = turn.host.members().iter().any(|it| it.id == node && it.is_learner);
    Encoder(out).text(it::VERSION, VERSION);
    let fields = [
        (it::DB_SIZE, bytes as u64),
        (it::LEADER, leader.map_or(0, |id| id.get().into())),
        (it::RAFT_INDEX, machine.applied().0),
        (it::RAFT_TERM, term),
        (it::RAFT_APPLIED_INDEX, machine.applied().0),
        (it::DB_SIZE_IN_USE, bytes as u64),
        (it::IS_LEARNER, is_learner.into()),
    ];
    numbers(out, &fields);
    if leader.is_none() {
        Encoder(out).text(it::ERRORS, Error::NoLeader.status().message);
    }
}
