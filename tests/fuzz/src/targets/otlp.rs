//! Spans of an application or of another node, in any encoding: what is accepted can be stored, exported and
//! shown. The same bytes are also tried as the response of a collector.

use net::http::{Reply, gunzip};
use trace::otlp::{self, Encoding, Receipt, Signal};
use trace::{Span, SpanStore, Trace};

pub(super) fn run(bytes: &[u8]) {
    if let Ok(Some(reply)) = Reply::parse(bytes, bytes.len().is_multiple_of(2), 0) {
        assert!(reply.status >= 200 && reply.body.len() < bytes.len());
        Receipt::decode(
            &reply.body,
            Encoding::of_content_type(&reply.content_type).unwrap_or_default(),
        );
    }
    let plain = gunzip(bytes, 1 << 16).unwrap_or(bytes.into());
    let batch = otlp::from_json(&plain).unwrap_or(plain);
    let spans = Span::decode_all(&batch);
    let trace = Trace::assemble(&spans);
    for line in trace.to_string().split('\n').skip(1) {
        assert!(line.chars().count() <= 80 && !line.contains(char::is_control), "{line:?}");
    }
    if !otlp::is_valid(&batch) {
        return;
    }
    let mut store = SpanStore::new(0);
    store.enable_export();
    store.import(&batch);
    let exported = store.take_queued(usize::MAX);
    assert!(
        otlp::is_valid(&exported.bytes) && exported.spans + store.overwritten() == store.added()
    );
    let again = otlp::from_json(otlp::to_json(Signal::Traces, &exported.bytes).as_bytes())
        .expect("it is OTLP");
    assert_eq!(Span::decode_all(&again).len() as u64, exported.spans);
    for json in [trace.to_json(&[], false), trace::to_perfetto(spans)] {
        serde_json::from_str::<serde_json::Value>(&json).expect("it is JSON");
    }
}
