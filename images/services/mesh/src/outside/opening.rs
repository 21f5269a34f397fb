//! The way of a call from its `CONNECT` to the answer.

use alloc::format;
use alloc::string::{String, ToString};
use core::net::{Ipv4Addr, SocketAddrV4};

use base::{Duration, Host, Instant};
use dns::Problem;
use mesh::config::Address;
use proxy::{Failure, LocalResponse};
use service::{OutsideError, Streams};

use super::{Call, OPENING_MAX, Outside, Relay, Stage};

/// So many addresses of a name are tried.
const TRIES_MAX: usize = 3;
/// While the node has no room for a connection, a call looks again at this interval.
const RETRY_AFTER: Duration = Duration::from_millis(50);

const ACCEPTED: &[u8] = b"HTTP/1.1 200 OK\r\n\r\n";
const NO_ROOM: &str =
    "the container or its node has too many connections; close some, or add nodes";

impl Outside {
    /// Takes a call as far towards its answer as it can go now.
    pub(super) fn open(
        &mut self,
        index: usize,
        streams: &mut dyn Streams,
        now: Instant,
    ) -> Result<(), LocalResponse> {
        let caller = self.calls[index].caller.clone();
        let others = self.calls.iter().filter(|it| it.caller == caller);
        let opening = others.clone().filter(|it| it.is_opening()).count();
        let held = others.filter(|it| it.server.is_some()).count();
        let call = &mut self.calls[index];
        call.due = Some(call.deadline);
        match &call.stage {
            Stage::Connected => {
                streams.get(call.client).send(ACCEPTED);
                call.stage = Stage::Relaying(Relay::new(now));
                call.wake();
            }
            Stage::Failed(Some(reason)) => {
                return Err(Failure::ConnectFailed.saying(reason.as_str()));
            }
            Stage::Queued | Stage::Resolving if now >= call.deadline => {
                return Err(Failure::Timeout.saying(NO_ROOM));
            }
            _ if now >= call.deadline => {
                return Err(
                    Failure::Timeout.saying("the server has not answered in time; try again later")
                );
            }
            Stage::Queued if opening < OPENING_MAX => {
                call.stage = Stage::Resolving;
                call.wake();
            }
            Stage::Resolving | Stage::Failed(None) => {
                call.stage = Stage::Resolving;
                call.server = None;
                let has_room = held < streams.room().outgoing;
                return match self.next_address(index, now)? {
                    Some(ip) => self.calls[index].connect(ip, has_room, streams, now),
                    None => Ok(()),
                };
            }
            Stage::Queued | Stage::Connecting | Stage::Relaying(_) => return Ok(()),
        }
        self.wake_next_of(&caller);
        Ok(())
    }

    /// The address that a call tries next; `None` while its name is being resolved.
    fn next_address(
        &mut self,
        index: usize,
        now: Instant,
    ) -> Result<Option<Ipv4Addr>, LocalResponse> {
        let Call { host, caller, tries, port, .. } = &self.calls[index];
        let addresses = match host {
            Host::Address(address) => core::slice::from_ref(address),
            Host::Name(name) => match self.names.look_up(name, caller, now) {
                Ok(addresses) => addresses,
                Err(Problem::Pending) => return Ok(None),
                Err(problem @ Problem::Timeout) => {
                    return Err(Failure::Timeout.saying(problem.to_string()));
                }
                Err(problem) => return Err(Failure::ConnectFailed.saying(problem.to_string())),
            },
        };
        match addresses.get(*tries).filter(|_| *tries < TRIES_MAX) {
            Some(address) => Ok(Some(*address)),
            None if addresses == [Address::HOST] => Err(Failure::ConnectFailed.saying(format!(
                "the host refuses; start the server on its loopback interface, and run 'coterie allow \
                 {port}' (ports that lead back to the cluster stay closed)"
            ))),
            None => Err(Failure::ConnectFailed.saying(
                "the server does not accept the connection; check the port, and that nodes can reach it",
            )),
        }
    }
}

impl Call {
    fn connect(
        &mut self,
        ip: Ipv4Addr,
        has_room: bool,
        streams: &mut dyn Streams,
        now: Instant,
    ) -> Result<(), LocalResponse> {
        if !base::host::is_unicast(ip) || ip.is_link_local() {
            return Err(Failure::Forbidden.saying(format!(
                "{ip} is a loopback, link-local or reserved address, which containers may not reach"
            )));
        }
        let to = SocketAddrV4::new(ip, self.port);
        let result = match has_room {
            true => streams.connect_outside(&self.host.to_string(), to, self.is_encrypted),
            false => Err(OutsideError::Full),
        };
        match result {
            Ok(server) => {
                self.server = Some(server);
                self.tries += 1;
                self.stage = Stage::Connecting;
            }
            Err(OutsideError::Full) => self.due = Some(now + RETRY_AFTER),
            Err(OutsideError::Cluster) => {
                return Err(Failure::Forbidden.saying(format!(
                    "{to} leads to a node of this cluster; call services by their names instead"
                )));
            }
            Err(OutsideError::NoKey) => {
                return Err(Failure::ConnectFailed
                    .saying("this node was started without its link key, which TLS needs"));
            }
        }
        Ok(())
    }

    /// Answers with a refusal, and ends both connections.
    pub(super) fn refuse(&self, refusal: LocalResponse, streams: &mut dyn Streams) {
        if let Some(server) = self.server {
            streams.get(server).abort();
        }
        let text = format!("{}:{}: {}", self.host, self.port, refusal.text);
        let LocalResponse { status, fields, .. } = LocalResponse { text, ..refusal }.for_call();
        let text = String::from_utf8_lossy(fields.get(proxy::ERROR_FIELD).unwrap_or_default());
        let head = format!("HTTP/1.1 {status} Refused\r\n{}: {text}\r\n\r\n", proxy::ERROR_FIELD);
        let mut client = streams.get(self.client);
        client.send(head.as_bytes());
        // Within the node, the peer learns of a reset only after its input.
        client.abort();
    }
}
