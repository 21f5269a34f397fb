//! Execution of commands that access no data.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use base::limits;
use bytes::Bytes;
use sessions::Coordinator;

use super::client::{Phase, State};
use super::connections::Label;
use super::{ClientId, KvService, commands, info};
use crate::command::{Local, Notifications, Replying, lower};
use crate::glob::Matcher;
use crate::resp::{Protocol, Reply};

/// The version of Redis whose commands and messages the service implements.
pub(super) const REDIS_VERSION: &str = "7.0.15";

/// Settings that `CONFIG GET` returns: those that clients and benchmarks read.
const SETTINGS: &[(&str, Setting)] = &[
    ("appendfsync", Setting::Fixed("always")),
    ("appendonly", Setting::Fixed("yes")),
    ("databases", Setting::Number(|_| acl::DATABASES.into())),
    ("maxclients", Setting::Number(|service| service.facts.clients_max)),
    ("maxmemory", Setting::Number(|service| service.machine.memory_max_bytes())),
    ("maxmemory-policy", Setting::Fixed("noeviction")),
    (Notifications::NAME, Setting::Notifications),
    ("proto-max-bulk-len", Setting::Number(|_| limits::VALUE_MAX_BYTES)),
    ("save", Setting::Fixed("")),
    ("timeout", Setting::Fixed("0")),
];

/// The value of a setting.
enum Setting {
    Fixed(&'static str),
    Number(fn(&KvService) -> usize),
    Notifications,
}

impl KvService {
    /// Executes a command immediately. Its reply still follows those to earlier commands.
    pub(super) fn answer_local(
        &mut self,
        id: ClientId,
        local: Local,
        coordinator: &Coordinator,
    ) -> State {
        let before = self.client(id).protocol;
        let reply = self.execute_local(id, local, coordinator).into();
        let after = self.client(id).protocol;
        if before == after { State::Answered(reply) } else { State::Switched(after, reply) }
    }

    #[cold]
    pub(super) fn execute_local(
        &mut self,
        id: ClientId,
        local: Local,
        coordinator: &Coordinator,
    ) -> Reply {
        match local {
            Local::Ping(text) if self.client(id).is_restricted() => {
                Reply::Array(vec![Reply::text("pong"), Reply::Bulk(text.unwrap_or_default())])
            }
            Local::Ping(None) => Reply::Simple("PONG"),
            Local::Ping(Some(text)) | Local::Echo(text) => Reply::Bulk(text),
            Local::Select(database) => {
                self.client(id).database = database;
                Reply::Ok
            }
            Local::ClientAccepted => Reply::Ok,
            Local::Auth(given) => self.authenticate(id, &given).err().unwrap_or(Reply::Ok),
            Local::Hello { protocol, name, auth } => {
                if let Some(Err(error)) = auth.map(|given| self.authenticate(id, &given)) {
                    return error;
                }
                if let Some(name) = name {
                    self.set_label(id, Label::Name, &name);
                }
                let client = self.client(id);
                client.protocol = protocol.unwrap_or(client.protocol);
                hello(id, client.protocol)
            }
            Local::Quit => {
                // Further messages would keep the connection open.
                self.unsubscribe_all(id);
                self.client(id).phase = Phase::Finishing;
                Reply::Ok
            }
            Local::Reset => {
                self.reset(id);
                Reply::Simple("RESET")
            }
            Local::Multi => self.begin_transaction(id),
            Local::Discard => self.discard_transaction(id),
            Local::Unwatch => {
                self.unwatch(id);
                Reply::Ok
            }
            Local::PubSub(question) => self.show_subscriptions(id, &question),
            Local::Subscribe(change) => self.subscribe(id, change),
            Local::Publish(message) => self.publish(id, &message),
            Local::Exec => unreachable!("a transaction is a write"),
            Local::CommandKeys(words) => commands::keys(&words, self.other_commands),
            Local::Commands => commands::info(&[], self.other_commands),
            Local::CommandCount => commands::count(self.other_commands),
            Local::CommandList => commands::list(self.other_commands),
            Local::CommandInfo(names) => commands::info(&names, self.other_commands),
            Local::CommandDocs(names) => commands::docs(&names, self.other_commands),
            Local::ConfigGet(patterns) => settings(&patterns, self),
            Local::Info(sections) => info::render(self, coordinator, &sections),
            Local::Help(lines) => Reply::Array(lines.iter().copied().map(Reply::Simple).collect()),
            // A write is only answered when a majority has it: the leader and this many others.
            Local::Wait => Reply::count(self.facts.voters / 2),
            Local::ClientReply(wanted) => {
                let replying = &mut self.client(id).replying;
                if (*replying, wanted) != (Replying::Off, Replying::SkipTwo) {
                    *replying = wanted;
                }
                Reply::Ok
            }
            Local::ClientId => Reply::Integer(id.0.cast_signed()),
            Local::ClientInfo => self.describe_clients(&[id]),
            Local::ClientList(filter) => self.describe_clients(&self.select(id, &filter)),
            Local::ClientKill(filter) => self.kill(id, &filter),
            Local::ClientSetName(name) => self.set_label(id, Label::Name, &name),
            Local::ClientSetLibrary(name) => self.set_label(id, Label::Library, &name),
            Local::ClientSetLibraryVersion(version) => self.set_label(id, Label::Version, &version),
            Local::ClientGetName => match self.client(id).label(Label::Name) {
                "" => Reply::Nil,
                name => Reply::Bulk(Bytes::copy_from_slice(name.as_bytes())),
            },
        }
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
    let mut matcher = Matcher::new(limits::KV_PATTERN_STEPS_MAX);
    let mut found = Vec::new();
    for (name, setting) in SETTINGS {
        if patterns
            .iter()
            .any(|pattern| matcher.matches(&lower(pattern), name.as_bytes()) == Ok(true))
        {
            found.push(Reply::text(name));
            found.push(match setting {
                Setting::Fixed(text) => Reply::text(text),
                Setting::Number(number) => number(service).to_string().into(),
                Setting::Notifications => {
                    Reply::Bulk(service.machine.notifications().letters().into())
                }
            });
        }
    }
    Reply::Map(found)
}
