//! The HTTP headers `traceparent`, `tracestate` (W3C Trace Context, levels 1 and 2) and `baggage` (W3C
//! Baggage). An invalid header never fails a request: it is ignored and reported.

mod baggage;
pub mod traceparent;
mod tracestate;

use alloc::string::String;

use crate::SpanContext;
pub use baggage::Baggage;
pub use tracestate::TraceState;

/// The tracing headers of an incoming request.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Incoming {
    /// The caller's span. Without one, the request starts a new trace.
    pub parent: Option<SpanContext>,
    /// Data of other tracing systems; empty without a parent.
    pub state: TraceState,
    /// Data of the application, which does not depend on the trace.
    pub baggage: Baggage,
    /// What was present but ignored.
    pub rejected: Rejected,
}

/// Which headers were rejected.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Rejected {
    /// `traceparent` was malformed or repeated.
    pub traceparent: bool,
    /// `tracestate` was malformed or had too many members.
    pub tracestate: bool,
    /// At least one member of `baggage` was malformed or exceeded a limit.
    pub baggage: bool,
}

/// Reads the tracing headers from the names and values of all headers of a request.
pub fn extract<'a>(headers: impl Iterator<Item = (&'a str, &'a [u8])> + Clone) -> Incoming {
    let values = |wanted: &'static str| {
        let found = headers.clone().filter(|(name, _)| name.eq_ignore_ascii_case(wanted));
        found.map(|(_, value)| value)
    };
    let mut incoming = Incoming::default();
    let mut parents = values("traceparent");
    if let Some(first) = parents.next() {
        incoming.parent = traceparent::parse(first).filter(|_| parents.next().is_none());
        incoming.rejected.traceparent = incoming.parent.is_none();
    }
    if let Some(parent) = &mut incoming.parent {
        match TraceState::parse(values("tracestate").flat_map(members)) {
            Some(state) => incoming.state = state,
            None => incoming.rejected.tracestate = true,
        }
        (parent.threshold, parent.explicit_randomness) = incoming.state.sampling();
        parent.threshold = parent.consistent_threshold();
    }
    for member in values("baggage").flat_map(members) {
        incoming.rejected.baggage |= !incoming.baggage.push(member);
    }
    incoming
}

/// The names and values of the headers for an outgoing request of the span `context`. The values contain only
/// printable ASCII characters.
pub fn inject(
    context: &SpanContext,
    state: &TraceState,
    baggage: &Baggage,
) -> impl Iterator<Item = (&'static str, String)> + use<> {
    let headers = [
        ("traceparent", traceparent::format(context)),
        ("tracestate", state.format(context)),
        ("baggage", baggage.as_str().into()),
    ];
    headers.into_iter().filter(|(_, value)| !value.is_empty())
}

/// The members of a comma-separated list. HTTP allows empty ones, which are skipped.
fn members(list: &[u8]) -> impl Iterator<Item = &[u8]> {
    list.split(|byte| *byte == b',').map(trim).filter(|member| !member.is_empty())
}

/// Removes HTTP's optional whitespace. `trim_ascii` would also remove line breaks, which are invalid.
fn trim(mut text: &[u8]) -> &[u8] {
    while let [b' ' | b'\t', rest @ ..] | [rest @ .., b' ' | b'\t'] = text {
        text = rest;
    }
    text
}
