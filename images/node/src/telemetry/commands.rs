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

    #[cold]
    fn fail_command(&mut self, span: SpanHandle, error: &[u8]) {
        let error = String::from_utf8_lossy(error);
        self.end_request(span, Some(error.split_once(' ').unwrap_or(("ERR", &error))));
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
        self.get().write_started(SpanHandle(token.0), sequence);
    }

    fn write_applied(&self, token: Token, index: LogIndex) {
        self.get().write_applied(SpanHandle(token.0), index);
    }

    fn read_started(&self, token: Token) {
        self.get().read_started(SpanHandle(token.0));
    }

    fn answered(&self, token: Token, error: Option<&[u8]>) {
        match error {
            None => self.get().end_request(SpanHandle(token.0), None),
            Some(error) => self.get().fail_command(SpanHandle(token.0), error),
        }
    }

    fn closed(&self, client: ClientId) {
        self.get().commands.contexts.retain(|(other, _)| *other != client);
    }
}
