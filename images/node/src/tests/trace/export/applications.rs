//! Batches of applications, on their way through a node.

use base::limits::TRACE_IMPORT_MAX_BYTES as MOST;

use super::rig::{OK, PROTOBUF, RESET, Rig, gzip, opaque, request, spans, status};
use crate::tests::world::World;

const JSON: &str = "Content-Type: application/json";
const PLAIN: &str = "coterie.otlp_compression=none";
const LOGS: &[u8] = br#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{},{},{}]}]}]}"#;
const QUEUED: &str = "coterie_otlp_queued_bytes";
const BUDGET: &str = r#"coterie_memory_budget_bytes{component="tracing"}"#;

#[test]
fn a_default_batch_reaches_the_collector_and_the_views_whole() {
    let (mut rig, (json, protobuf)) = (Rig::start(""), spans(512, 1_000));
    assert_eq!(rig.post("traces", PROTOBUF, &protobuf).status, 200);
    assert_eq!(rig.world.json("/v1/tracing")["imported_stored"], 512);
    assert_eq!(
        rig.post("traces", &format!("{JSON}\r\nContent-Encoding: gzip"), &gzip(&json)).body,
        "{}"
    );
    let head = format!(
        "POST /v1/traces HTTP/1.1\r\n{JSON}\r\nTransfer-Encoding: chunked\r\n\r\n{:x}\r\n",
        json.len()
    );
    let chunked = rig.begin([head.as_bytes(), &json, b"\r\n0\r\n\r\n"].concat());
    assert_eq!(rig.wait(chunked, 500).status, 200);
    assert_eq!(rig.copies(&protobuf), 3);
    assert!(rig.received[0].iter().all(|it| it.wire_bytes < it.plain.len() / 10));
    assert_eq!(rig.counts("sent")[0], 1 + 3 * 512);
}

#[test]
fn the_size_is_limited_before_and_after_decompression() {
    let mut rig = Rig::start(PLAIN);
    for (bytes, expected) in [(MOST, 200), (MOST + 1, 413), (3 * MOST, 413)] {
        let fields = format!("{PROTOBUF}\r\nContent-Encoding: gzip");
        assert_eq!(rig.post("logs", &fields, &gzip(&opaque(bytes))).status, expected);
        assert_eq!(rig.post("logs", PROTOBUF, &opaque(bytes)).status, expected);
    }
    assert_eq!((rig.copies(&opaque(MOST)), rig.received[2][0].wire_bytes), (2, MOST));
    assert_eq!(rig.world.metric(QUEUED), 0);
}

#[test]
fn during_an_outage_a_sender_is_held_back_and_then_asked_to_repeat() {
    let (mut rig, (_, batch)) = (Rig::start(""), spans(100, 500));
    rig.usual[0] = RESET.into();
    let first = rig.begin(request("traces", PROTOBUF, &batch));
    rig.pass_ms(4_900);
    assert!(rig.answer(first).is_none());
    let answer = rig.wait(first, 400);
    assert_eq!((answer.status, answer.field("Retry-After")), (503, "1"));
    assert!(rig.world.request("GET", "/healthz").1.contains("the collector does not take it"));
    let second = rig.begin(request("traces", PROTOBUF, &batch));
    rig.pass_ms(3_000);
    rig.usual[0] = OK.into();
    assert_eq!(rig.wait(second, 1_500).status, 200);
    assert_eq!(rig.counts("refused"), [1, 0, 0]);
    assert_eq!(rig.counts("sent")[0], 101);
    assert_eq!(
        rig.world.json("/v1/tracing")["imported_stored"],
        100,
        "the views have each span once"
    );
}

#[test]
fn the_sender_learns_what_the_collector_has_said() {
    let mut rig = Rig::start("");
    let partial = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n\x0a\x02\x08\x02";
    for (response, expected, text) in [
        (partial.into(), 200, r#""rejectedLogRecords":"2""#),
        (status(404, ""), 200, r#""3","errorMessage":"the collector takes no logs""#),
        (status(400, ""), 400, "the collector has rejected"),
        (status(401, ""), 500, "HTTP status 401"),
        (status(429, "Retry-After: 30\r\n"), 503, "Retry-After: 2"),
    ] {
        rig.usual[2] = response;
        let answer = rig.post("logs", JSON, LOGS);
        assert_eq!(answer.status, expected);
        assert!((answer.header + &answer.body).contains(text), "{text}");
    }
    assert_eq!(rig.post("traces", JSON, &spans(1, 1).0).body, "{}");
}

#[test]
fn a_collector_that_refuses_gzip_gets_plain_batches() {
    for refusal in [status(415, ""), status(400, ""), RESET.into()] {
        let mut rig = Rig::of(World::with(&Rig::settings("")));
        rig.responses[1].push_back(refusal);
        assert_eq!([(); 2].map(|()| rig.post("metrics", PROTOBUF, &opaque(900)).status), [200; 2]);
        let sizes: Vec<_> = rig.received[1].iter().map(|it| it.wire_bytes).collect();
        assert!(matches!(sizes[..], [..100, 900, 900]), "{sizes:?}");
    }
}

#[test]
fn more_than_fits_is_slowed_down_and_not_refused() {
    let (mut rig, batch) = (Rig::start(PLAIN), opaque(800_000));
    let signals = ["traces", "metrics", "logs"].repeat(5);
    let senders: Vec<_> =
        signals.iter().map(|it| rig.begin(request(it, PROTOBUF, &batch))).collect();
    assert!(senders.iter().all(|id| rig.wait(*id, 5_000).status == 200));
    assert_eq!(rig.copies(&batch), senders.len());
}

#[test]
fn a_signal_that_hangs_leaves_room_for_the_others_and_for_the_node() {
    let mut rig = Rig::start(PLAIN);
    rig.usual[2].clear();
    let senders = [(); 20].map(|()| rig.begin(request("logs", PROTOBUF, &opaque(400_000))));
    rig.pass_ms(1_500);
    assert!((1 << 20..3 << 20).contains(&rig.world.metric(QUEUED)));
    rig.world.redis("SET a 1");
    let other = rig.begin(request("traces", PROTOBUF, &opaque(2 << 20)));
    assert_eq!(rig.wait(other, 1_500).status, 200);
    assert_eq!(rig.counts("sent")[0], 1 + super::SPANS);
    senders.iter().for_each(|id| rig.world.machine.abort(*id));
    assert_eq!(rig.world.metric(QUEUED), 0, "batches end with their senders");
}

#[test]
fn senders_that_stall_make_way_and_are_forgotten() {
    let mut rig = Rig::start(PLAIN);
    let stalled = request("traces", PROTOBUF, &opaque(MOST));
    rig.begin(stalled[..3 << 20].into());
    rig.pass_ms(800);
    assert!(rig.world.metric(QUEUED) > 2 << 20);
    let other = rig.begin(request("traces", PROTOBUF, &opaque(100)));
    assert_eq!(rig.wait(other, 1_300).status, 200);
    let gone = rig.begin(stalled[..100_000].into());
    rig.pass_ms(200);
    rig.world.machine.abort(gone);
    rig.pass_ms(10_100);
    assert_eq!(rig.world.metric(QUEUED), 0);
}

#[test]
fn the_number_of_batches_is_limited() {
    let mut rig = Rig::start("");
    rig.usual[2].clear();
    let mut senders = Vec::new();
    for (count, refused) in [(128, 0), (129, 1), (400, 272)] {
        senders.resize_with(count, || rig.begin(request("logs", JSON, LOGS)));
        rig.pass_ms(500);
        let statuses: Vec<_> =
            senders.iter().filter_map(|id| Some(rig.answer(*id)?.status)).collect();
        assert_eq!(statuses, vec![503; refused]);
    }
    assert_eq!(rig.post("metrics", JSON, b"{}").status, 200);
}

#[test]
fn without_a_collector_logs_are_counted_and_memory_is_borrowed_only_for_a_while() {
    let mut rig = Rig::of(World::start());
    let before = rig.world.metric(BUDGET);
    assert_eq!(rig.post("logs", JSON, LOGS).body, "{}");
    assert_eq!(rig.counts("discarded"), [0, 0, 3]);
    assert_eq!(rig.world.metric(BUDGET), before + (1 << 20));
    rig.world.pass_ms(90_000);
    assert_eq!(rig.world.metric(BUDGET), before);
}

#[test]
fn containers_get_the_memory_back_and_no_batch_is_lost_silently() {
    let mut rig = Rig::of(World::with_containers_and(&Rig::settings(PLAIN)));
    let put = |rig: &mut Rig, path: &str, body: &[u8]| {
        let head = format!("PUT /v1/{path} HTTP/1.1\r\nContent-Length: {}\r\n\r\n", body.len());
        let id = rig.begin([head.as_bytes(), body].concat());
        let answer = rig.wait(id, 3_000);
        assert_eq!(answer.status, 200, "{}", answer.body);
    };
    let text = r#"(module (memory (export "memory") 1) (func (export "_start")))"#;
    let buffer = wast::parser::ParseBuffer::new(text).unwrap();
    put(
        &mut rig,
        "images/a",
        &wast::parser::parse::<wast::Wat<'_>>(&buffer).unwrap().encode().unwrap(),
    );
    rig.usual[..2].fill(String::new());
    let senders = [("traces", MOST), ("metrics", 1_500_000)]
        .map(|(signal, bytes)| rig.begin(request(signal, PROTOBUF, &opaque(bytes))));
    rig.pass_ms(2_500);
    let before = rig.world.metric(BUDGET);
    assert!(senders.iter().all(|id| rig.answer(*id).is_none()));
    put(&mut rig, "containers/a", br#"{"image":"a"}"#);
    assert_eq!(rig.wait(senders[1], 500).status, 503);
    assert!(rig.world.metric(BUDGET) < before);
}
