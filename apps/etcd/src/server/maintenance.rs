//! Calls about the cluster and the node.

use alloc::format;
use alloc::vec::Vec;

use acl::{Denied, Refusal};
use etcdapi::{
    Method, alarm_member, alarm_request, alarm_response, auth_status_response,
    authenticate_response, member, member_list_response,
};
use keyspace::CELL_BYTES;
use protobuf::Encoder;

use super::health::is_full;
use super::host::{Facts, Member};
use super::login;
use super::turn::{Stop, Turn};
use crate::encode::{nested, numbers};
use crate::error::Error;
use crate::request::Fields;

/// The actions of an `AlarmRequest` besides listing.
const ACTIVATE: u64 = 1;
const DEACTIVATE: u64 = 2;
/// The types of alarms. In a request, `NONE` stands for all.
const NONE: u64 = 0;
const NOSPACE: u64 = 1;

/// Answers a call that needs no keys.
pub(super) fn answer(turn: &mut Turn<'_>, request: &[u8]) -> Result<(), Stop> {
    turn.await_room()?;
    let request = Fields::of(request);
    let mut out = turn.header(turn.revision());
    match turn.call.method {
        Method::MemberList => {
            if request.flag(etcdapi::member_list_request::LINEARIZABLE) {
                turn.await_confirmation()?;
            }
            for member in &turn.host.members() {
                write_member(member, &mut out);
            }
        }
        Method::Status => write_status(turn, &mut out),
        Method::Alarm => write_alarms(turn, &request, &mut out)?,
        Method::Authenticate => {
            turn.await_confirmation()?;
            let token = login::authenticate(&request, turn.machine().policy(), turn.facts);
            if token == Err(Error::WrongPassword) {
                let address = turn.peer.address;
                turn.host.note_refusal(Refusal {
                    user: "".into(),
                    address,
                    reason: Denied::Credential,
                });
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
        // `Defragment` has nothing to do, because cells do not fragment.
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

/// Every member has the whole store, so all of them have the alarm or none.
fn write_alarms(turn: &Turn<'_>, request: &Fields<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
    let action = request.bits(alarm_request::ACTION);
    Error::Unsupported.unless(action != ACTIVATE)?;
    if is_full(turn.machine()) && matches!(request.bits(alarm_request::ALARM), NONE | NOSPACE) {
        Error::StillFull.unless(action != DEACTIVATE)?;
        for Member { id, .. } in turn.host.members() {
            let fields =
                [(alarm_member::MEMBER_ID, id.get().into()), (alarm_member::ALARM, NOSPACE)];
            nested(out, alarm_response::ALARMS, &fields);
        }
    }
    Ok(())
}

fn write_status(turn: &Turn<'_>, out: &mut Vec<u8>) {
    use etcdapi::status_response as field;
    let Facts { node, leader, term, version, .. } = *turn.facts;
    let machine = turn.machine();
    // Clients divide by the size.
    let bytes =
        (machine.memory_bytes() + machine.keyspace().history_cells() * CELL_BYTES).max(CELL_BYTES);
    let is_learner = turn.host.members().iter().any(|it| it.id == node && it.is_learner);
    Encoder(out).text(field::VERSION, &format!("{version}"));
    let fields = [
        (field::DB_SIZE, bytes as u64),
        (field::LEADER, leader.map_or(0, |id| id.get().into())),
        (field::RAFT_INDEX, machine.applied().0),
        (field::RAFT_TERM, term),
        (field::RAFT_APPLIED_INDEX, machine.applied().0),
        (field::DB_SIZE_IN_USE, bytes as u64),
        (field::IS_LEARNER, is_learner.into()),
    ];
    numbers(out, &fields);
    if leader.is_none() {
        Encoder(out).text(field::ERRORS, Error::NoLeader.status().message);
    }
    if is_full(machine) {
        Encoder(out).text(field::ERRORS, &format!("memberID:{node} alarm:NOSPACE "));
    }
}
