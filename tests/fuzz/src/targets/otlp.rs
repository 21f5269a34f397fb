//! Spans of an application or of another node, in any encoding: what is accepted can be stored, exported and
//! shown. The same bytes are also tried as the response of a collector.

use net::http::{Decompressor, Reply};
use trace::otlp::{self, BatchReader, Encoding, Receipt, Signal};
use trace::{Span, SpanStore, Trace};

fn decompress(coding: &[u8], mut bytes: &[u8]) -> Option<Vec<u8>> {
    let (mut decompressor, mut plain, mut output) =
        (Decompressor::new(coding)?, Vec::new(), [0; 999]);
    while !decompressor.is_complete() {
        let before = bytes.len();
        let written = decompressor.read(&mut bytes, &mut output).ok()?;
        if written + before == 0 || plain.len() > 1 << 16 {
            return None;
        }
        assert!(written > 0 || bytes.len() < before, "it makes progress");
        plain.extend_from_slice(&output[..written]);
    }
    Some(plain)
}

/// The result does not depend on how the batch is split.
fn convert(signal: Signal, batch: &[u8], from: Encoding, to: Encoding) -> Option<Vec<u8>> {
    let [whole, split] = [usize::MAX, 1 + batch.len() % 13].map(|piece_bytes| {
        let mut reader = BatchReader::new(signal, from, Some(to));
        for piece in batch.chunks(piece_bytes) {
            reader.read(piece).ok()?;
            assert!(otlp::is_valid(&reader.take_spans()));
        }
        Some(reader.finish().ok()?.chunks().concat())
    });
    assert_eq!(whole, split);
    whole
}

pub(super) fn run(bytes: &[u8]) {
    if let Ok(Some(reply)) = Reply::parse(bytes, bytes.len().is_multiple_of(2), 0) {
        assert!(reply.status >= 200 && reply.body.len() < bytes.len());
        Receipt::decode(
            &reply.body,
            Encoding::of_content_type(&reply.content_type).unwrap_or_default(),
        );
    }
    let plain =
        decompress(b"gzip", bytes).or(decompress(b"deflate", bytes)).unwrap_or(bytes.into());
    for signal in Signal::ALL {
        let converted = convert(signal, &plain, Encoding::Json, Encoding::Protobuf);
        if let Some(json) = convert(
            signal,
            converted.as_ref().unwrap_or(&plain),
            Encoding::Protobuf,
            Encoding::Json,
        ) {
            convert(signal, &json, Encoding::Json, Encoding::Protobuf).expect("it is OTLP");
        }
    }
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
