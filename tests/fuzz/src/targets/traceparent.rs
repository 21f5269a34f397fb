//! Tracing headers, one `name:value` per line: what is passed on is valid, bounded, and means the same.

use base::limits::{BAGGAGE_MAX_BYTES, TRACESTATE_MAX_BYTES};
use trace::propagation::{Rejected, extract, inject};
use trace::{SpanContext, Threshold};

pub(super) fn run(bytes: &[u8]) {
    let incoming = extract(bytes.split(|byte| *byte == b'\n').filter_map(|line| {
        let colon = line.iter().position(|byte| *byte == b':')?;
        Some((str::from_utf8(&line[..colon]).ok()?, &line[colon + 1..]))
    }));
    let Some(parent) = incoming.parent else { return };
    for threshold in [parent.threshold, None, parent.is_sampled().then_some(Threshold::ALWAYS)] {
        let context = SpanContext { threshold, ..parent };
        let headers: Vec<_> = inject(&context, &incoming.state, &incoming.baggage).collect();
        for (name, value) in &headers {
            let limit = if *name == "baggage" { BAGGAGE_MAX_BYTES } else { TRACESTATE_MAX_BYTES };
            assert!(value.len() <= limit && value.bytes().all(|byte| matches!(byte, b' '..=b'~')));
        }
        let next = extract(headers.iter().map(|(name, value)| (*name, value.as_bytes())));
        assert_eq!((next.parent, next.rejected), (Some(context), Rejected::default()));
        assert_eq!(next.baggage, incoming.baggage);
    }
}
