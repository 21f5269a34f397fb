//! Execution of commands that access no data.

use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;

use super::client::{Client, Origin, Phase, State};
use super::pubsub::Subscriptions;
use super::transaction::Queue;
use super::{ClientId, KvService, Output, commands, info};
use crate::command::{Kill, Local};
use crate::glob::Matcher;
use crate::resp::{Protocol, Reply};

/// The version of Redis whose commands and messages the service implements.
pub(super) const REDIS_VERSION: &str = "7.0.15";

/// Settings that `CONFIG GET` returns: those that clients and benchmarks read.
const SETTINGS: &[(&str, &str)] = &[
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("databases", "1"),
    ("maxmemory-policy", "noeviction"),
    ("save", ""),
    ("timeout", "0"),
];

impl KvService {
    /// Executes a command immediately. Its reply still follows those to earlier commands.
    pub(super) fn answer_local(&mut self, id: ClientId, local: Local) -> State {
        let protocol = |service: &KvService| service.clients.get(&id).map(|client| client.protocol);
        let before = protocol(self);
        let reply = self.execute_local(id, local).into();
        match protocol(self) {
            Some(after) if before != Some(after) => State::Switched(after, reply),
            Some(_) | None => State::Answered(reply),
        }
    }

    fn execute_local(&mut self, id: ClientId, local: Local) -> Reply {
        match local {
            Local::Ping(text) if self.clients.get(&id).is_some_and(Client::is_restricted) => {
                Reply::Array(vec![Reply::text("pong"), Reply::Bulk(text.unwrap_or_default())])
            }
            Local::Ping(None) => Reply::Simple("PONG"),
            Local::Ping(Some(text)) | Local::Echo(text) => Reply::Bulk(text),
            Local::Select | Local::ClientAccepted => Reply::Ok,
            Local::Hello { protocol, name } => {
                if let Some(name) = name {
                    self.rename(id, name);
                }
                let Some(client) = self.clients.get_mut(&id) else { return Reply::Nil };
                client.protocol = protocol.unwrap_or(client.protocol);
                hello(id, client.protocol)
            }
            Local::Quit => {
                if let Some(client) = self.clients.get_mut(&id) {
                    client.phase = Phase::Finishing;
                }
                Reply::Ok
            }
            Local::Reset => {
                // Without a transaction, there is nothing to discard.
                let _ = self.discard_transaction(id);
                if let Some(client) = self.clients.get_mut(&id) {
                    self.buffered_bytes -= client.buffered_bytes();
                    (client.name, client.protocol) = (Bytes::new(), Protocol::default());
                    client.subscriptions = Subscriptions::default();
                    self.buffered_bytes += client.buffered_bytes();
                }
                Reply::Simple("RESET")
            }
            Local::Multi => self.begin_transaction(id),
            Local::Discard => self.discard_transaction(id),
            Local::Unwatch => {
                self.unwatch(id);
                Reply::Ok
            }
            Local::PubSub(question) => self.show_subscriptions(&question),
            Local::Exec | Local::Subscribe(_) | Local::Publish(_) => {
                unreachable!("these have to wait")
            }
            Local::Commands => commands::info(&[], self.other_commands),
            Local::CommandCount => commands::count(self.other_commands),
            Local::CommandList => commands::list(self.other_commands),
            Local::CommandInfo(names) => commands::info(&names, self.other_commands),
            Local::CommandDocs(names) => commands::docs(&names, self.other_commands),
            Local::ConfigGet(patterns) => settings(&patterns, self),
            Local::Info(sections) => info::render(self, &sections),
            Local::Help(lines) => Reply::Array(lines.iter().copied().map(Reply::Simple).collect()),
            Local::ClientId => Reply::Integer(id.0.cast_signed()),
            Local::ClientInfo => self.list_clients(|other| other == id),
            Local::ClientList(None) => {
                self.list_clients(|id| self.clients[&id].origin != Origin::Internal)
            }
            Local::ClientList(Some(ids)) => self.list_clients(|id| ids.contains(&id.0)),
            Local::ClientKill(kill) => self.kill(id, &kill),
            Local::ClientSetLibrary(name) => self.set_library(id, 0, &name),
            Local::ClientSetLibraryVersion(version) => self.set_library(id, 1, &version),
            Local::ClientGetName => match self.clients.get(&id) {
                Some(client) if !client.name.is_empty() => Reply::Bulk(client.name.clone()),
                Some(_) | None => Reply::Nil,
            },
            Local::ClientSetName(name) => {
                self.rename(id, name);
                Reply::Ok
            }
        }
    }

    fn rename(&mut self, id: ClientId, name: Bytes) {
        if let Some(client) = self.clients.get_mut(&id) {
            // Copied, so that the name does not keep the whole command in memory.
            client.name = Bytes::copy_from_slice(&name);
        }
    }

    fn set_library(&mut self, id: ClientId, field: usize, text: &[u8]) -> Reply {
        if let Some(client) = self.clients.get_mut(&id) {
            client.library[field] = Bytes::copy_from_slice(text);
        }
        Reply::Ok
    }

    fn list_clients(&self, is_wanted: impl Fn(ClientId) -> bool) -> Reply {
        let wanted = self.clients.iter().filter(|(id, _)| is_wanted(**id));
        let lines = wanted.map(|(id, client)| self.line(*id, client)).collect::<String>();
        Reply::Text(lines.into())
    }

    /// Disconnects all connections that match. The one that asks gets its reply first.
    fn kill(&mut self, own: ClientId, kill: &Kill) -> Reply {
        let matches = |(id, client): &(&ClientId, &Client)| {
            let Origin::Connection(address) = client.origin else { return false };
            kill.id.is_none_or(|wanted| wanted == id.0)
                && kill.address.as_ref().is_none_or(|it| format!("{address}").as_bytes() == it)
                && !(kill.skips_me && **id == own)
        };
        let found: Vec<ClientId> = self.clients.iter().filter(matches).map(|(id, _)| *id).collect();
        for client in &found {
            if *client == own {
                self.clients.get_mut(client).expect("it asks").phase = Phase::Finishing;
            } else {
                self.outputs.push_back(Output::Abort { client: *client });
                self.forget(*client);
            }
        }
        match (kill.is_old, found.len()) {
            (true, 0) => Reply::error("ERR No such client"),
            (true, _) => Reply::Ok,
            (false, count) => Reply::count(count),
        }
    }

    /// The line of a client in `CLIENT LIST`.
    fn line(&self, id: ClientId, client: &Client) -> String {
        let address = match client.origin {
            Origin::Connection(address) => format!("{address}"),
            Origin::Internal => String::from("internal"),
        };
        format!(
            "id={} addr={address} name={} age={} idle={} flags=N db=0 sub={} psub={} multi={} \
             qbuf={} obl=0 oll={} omem={} tot-mem={} events=r cmd=NULL user=default resp={} lib-name={} \
             lib-ver={}\n",
            id.0,
            String::from_utf8_lossy(&client.name),
            self.now.since(client.opened_at).as_millis() / 1000,
            self.now.since(client.active_at).as_millis() / 1000,
            client.subscriptions.count(false),
            client.subscriptions.count(true),
            client.transaction.as_ref().map_or(-1, Queue::len),
            client.input_bytes,
            client.slots.len() + client.replies.len(),
            client.replies.size_bytes(),
            client.buffered_bytes(),
            client.protocol.number(),
            String::from_utf8_lossy(&client.library[0]),
            String::from_utf8_lossy(&client.library[1]),
        )
    }
}

/// The reply to `HELLO`. Every node accepts writes, so its role is `master`.
fn hello(id: ClientId, protocol: Protocol) -> Reply {
    Reply::Map(vec![
        Reply::text("server"),
        Reply::text("redis"),
        Reply::text("version"),
        Reply::text(REDIS_VERSION),
        Reply::text("proto"),
        Reply::Integer(protocol.number()),
        Reply::text("id"),
        Reply::Integer(id.0.cast_signed()),
        Reply::text("mode"),
        Reply::text("standalone"),
        Reply::text("role"),
        Reply::text("master"),
        Reply::text("modules"),
        Reply::Array(vec![]),
    ])
}

/// The settings whose names match one of the patterns, with their values.
fn settings(patterns: &[Bytes], service: &KvService) -> Reply {
    let limits = [
        ("maxclients", service.facts.clients_max),
        ("maxmemory", service.machine.memory_max_bytes()),
        ("proto-max-bulk-len", limits::VALUE_MAX_BYTES),
    ];
    let limits = limits.map(|(name, limit)| (name, format!("{limit}")));
    let settings = SETTINGS.iter().map(|(name, value)| (*name, String::from(*value)));
    let mut matcher = Matcher::new(limits::KV_PATTERN_STEPS_MAX);
    let mut wanted = |name: &str| {
        let lower = |pattern: &Bytes| pattern.to_ascii_lowercase();
        patterns.iter().any(|pattern| matcher.matches(&lower(pattern), name.as_bytes()) == Ok(true))
    };
    let mut found: Vec<(&str, String)> =
        settings.chain(limits).filter(|(name, _)| wanted(name)).collect();
    found.sort_unstable();
    let flat = found.into_iter().flat_map(|(name, value)| [Reply::text(name), Reply::from(value)]);
    Reply::Map(flat.collect())
}
