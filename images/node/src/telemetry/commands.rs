//! Observes the commands of the key-value store.

use alloc::string::String;
use alloc::vec::Vec;

use base::LogIndex;
use bytes::Bytes;
use kv::command::Spec;
use kv::service::{ClientId, Observer, Token};
use trace::{Annotation, Interest, OperationId, SpanContext, SpanHandle, Template};

use super::requests::{SHELL, extract};
use super::{Probe, Telemetry};

/// The Redis command that sets the context of its connection's next command.
pub(crate) const CONTEXT_COMMAND: &str = "trace.context";
/// Maximum number of connections that have set a context and not used it. The oldest is forgotten.
const CONTEXTS_MAX: usize = 256;
/// Longer arguments cannot be valid.
const ARGUMENT_MAX_BYTES: usize = 17 * 1024;

/// Libraries and monitoring send these commands on their own.
const ROUTINE: [&str; 6] = ["client", "command", "hello", "info", "ping", "select"];

const REDIS: Template =
    Template { attributes: &[Annotation::Text(&"db.system.name", &"redis")], ..SHELL };

#[derive(Debug, Default)]
pub(super) struct Commands {
    /// The operations of the commands that were seen so far. A frequent one moves to the front.
    operations: Vec<(&'static Spec, OperationId)>,
    contexts: Vec<(ClientId, SpanContext)>,
}

/// The arguments of [`CONTEXT_COMMAND`] as header fields.
fn fields(arguments: &[Bytes]) -> Vec<(String, String)> {
    let text = |bytes: &Bytes| {
        String::from_utf8_lossy(&bytes[..bytes.len().min(ARGUMENT_MAX_BYTES)]).into_owned()
    };
    ["traceparent", "tracestate"]
        .iter()
        .zip(arguments)
        .map(|(name, value)| ((*name).into(), text(value)))
        .collect()
}

/// The span that the arguments of [`CONTEXT_COMMAND`] name.
pub(crate) fn parse_context(arguments: &[Bytes]) -> Option<SpanContext> {
    extract(&fields(arguments)).parent
}

impl Telemetry {
    #[cold]
    fn start_command(
        &mut self,
        client: ClientId,
        spec: &'static Spec,
        arguments: &[Bytes],
    ) -> SpanHandle {
        // A context in front of a transaction is meant for its `EXEC`.
        if spec.name == "multi" {
            return SpanHandle::NONE;
        }
        let place = self.commands.contexts.iter().position(|(other, _)| *other == client);
        let parent = place.map(|place| self.commands.contexts.remove(place).1);
        if spec.name == CONTEXT_COMMAND {
            self.set_context(client, arguments);
            return SpanHandle::NONE;
        }
        let known = &mut self.commands.operations;
        let place =
            known.iter().position(|(other, _)| core::ptr::eq(*other, spec)).unwrap_or(known.len());
        if place == known.len() {
            let interest =
                if ROUTINE.contains(&spec.name) { Interest::Routine } else { Interest::Normal };
            known.push((
                spec,
                self.tracer
                    .operation(&spec.name.to_ascii_uppercase(), Template { interest, ..REDIS }),
            ));
        }
        let operation = known[place].1;
        known.swap(place, place / 2);
        match parent {
            Some(parent) => self.tracer.start_remote(operation, &parent, self.turn),
            None => self.start_root(operation, self.turn),
        }
    }

    fn set_context(&mut self, client: ClientId, arguments: &[Bytes]) {
        let Some(context) = self.parent_in(&fields(arguments)) else { return };
        if self.commands.contexts.len() == CONTEXTS_MAX {
            self.commands.contexts.remove(0);
            self.counts.incomplete += 1;
        }
        self.commands.contexts.push((client, context));
    }
}

/// The rare cases borrow anew, so that the usual ones call nothing and need no stack frame.
impl Probe {
    #[cold]
    #[inline(never)]
    fn note_sampled(&self, span: SpanHandle, sequence: u64) {
        self.get().note_sampled(sequence, span);
    }

    #[cold]
    #[inline(never)]
    fn end_answered(&self) {
        self.get().end_answered();
    }
}

impl Observer for Probe {
    fn received(&self, client: ClientId, spec: &'static Spec, arguments: &[Bytes]) -> Token {
        let telemetry = &mut *self.get();
        let Commands { operations, contexts } = &telemetry.commands;
        let span = match operations.first() {
            _ if !telemetry.is_on() => SpanHandle::NONE,
            Some(&(first, operation)) if core::ptr::eq(first, spec) && contexts.is_empty() => {
                telemetry.tracer.start_root(operation, || telemetry.turn)
            }
            _ => telemetry.start_command(client, spec, arguments),
        };
        Token(span.0)
    }

    fn write_started(&self, token: Token, sequence: u64) {
        if self.get().write_started(SpanHandle(token.0), sequence) {
            self.note_sampled(SpanHandle(token.0), sequence);
        }
    }

    fn read_started(&self, token: Token) {
        self.get().read_started(SpanHandle(token.0));
    }

    fn executed(&self, token: Token, entry: LogIndex) {
        self.get().write_applied(SpanHandle(token.0), entry);
    }

    fn succeeded(&self, token: Token, entry: LogIndex) {
        let mut telemetry = self.get();
        telemetry.write_applied(SpanHandle(token.0), entry);
        if telemetry.push_answered(SpanHandle(token.0)) {
            drop(telemetry);
            self.end_answered();
        }
    }

    fn failed(&self, token: Token, entry: LogIndex, error: &[u8]) {
        self.executed(token, entry);
        let error = String::from_utf8_lossy(error);
        self.get().end_request(
            SpanHandle(token.0),
            Some(error.split_once(' ').unwrap_or(("ERR", &error))),
        );
    }

    fn closed(&self, client: ClientId) {
        self.get().commands.contexts.retain(|(other, _)| *other != client);
    }
}
