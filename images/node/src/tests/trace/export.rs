//! The exporter, with a collector that misbehaves.

mod applications;
mod grpc;
mod rig;

use trace::Span;

use rig::{RESET, Rig, status};

/// The spans of a write on a single node.
const SPANS: usize = 7;

impl Rig {
    /// Answers requests with spans with these responses, and all others with success. Returns when each has
    /// arrived, and its number of spans.
    fn serve(&mut self, millis: usize, responses: &[&str]) -> Vec<(usize, usize)> {
        self.responses[0] = responses.iter().map(|it| it.to_string()).collect();
        self.pass_ms(millis);
        self.received[0]
            .drain(..)
            .map(|it| (it.time_ms, Span::decode_all(&it.plain).len()))
            .collect()
    }

    /// How many spans were sent, overwritten, rejected and given up. Together, they are all.
    fn outcomes(&mut self) -> [usize; 4] {
        let row = &self.world.json("/v1/tracing/export")["signals"][0];
        let counts = ["sent", "queue_full", "rejected", "unavailable"]
            .map(|name| row[name].as_u64().unwrap() as usize);
        assert_eq!(self.world.json("/v1/tracing")["spans_total"], counts.iter().sum::<usize>());
        counts
    }
}

/// The times of the attempts to export one write, and what became of the spans.
fn export(millis: usize, responses: &[&str]) -> (Vec<usize>, [usize; 4]) {
    let mut rig = Rig::start("");
    assert_eq!(rig.world.redis("SET a 1"), "+OK\r\n");
    let batches = rig.serve(millis, responses);
    assert!(batches.iter().all(|(_, spans)| *spans == SPANS), "{batches:?}");
    (batches.iter().map(|(time, _)| time - batches[0].0).collect(), rig.outcomes())
}

#[test]
fn temporary_failures_are_retried_after_a_pause() {
    let [bad_gateway, unavailable, timeout] = [502, 503, 504].map(|code| (status(code, ""), 250));
    let (throttled, hangs) = ((status(429, "Retry-After: 3\r\n"), 3_000), (String::new(), 10_000));
    for (response, pause) in
        [bad_gateway, unavailable, timeout, throttled, hangs, (RESET.into(), 250)]
    {
        let (times, outcomes) = export(pause + 2_000, &[&response]);
        assert!(
            matches!(times[..], [_, second] if (pause..pause + 400).contains(&second)),
            "{response}: {times:?}"
        );
        assert_eq!(outcomes, [1 + SPANS, 0, 0, 0]);
    }
}

#[test]
fn other_failures_are_counted_and_not_retried() {
    let partial = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n\x0a\x02\x08\x02";
    for (response, rejected) in [
        (&*status(500, ""), SPANS),
        (&status(400, ""), SPANS),
        ("\0\0\x06garbage", SPANS),
        (partial, 2),
    ] {
        assert_eq!(
            export(3_000, &[response]),
            (vec![0], [1 + SPANS - rejected, 0, rejected, 0]),
            "{response}"
        );
    }
}

#[test]
fn a_batch_is_given_up_after_eight_attempts() {
    let (times, outcomes) = export(45_000, &[&*status(503, ""); 9]);
    assert!(times.len() == 8 && times[7] - times[6] >= 8_000, "{times:?}");
    assert_eq!(outcomes, [1, 0, 0, SPANS]);
}

#[test]
fn clients_are_served_while_the_collector_hangs_and_full_batches_do_not_wait() {
    let mut rig = Rig::start("coterie.trace=100%");
    assert_eq!(rig.world.redis(&["SET a 1"; 1_000].join("; ")), "+OK\r\n".repeat(1_000));
    let batches = rig.serve(3_000, &[]);
    assert!(batches[4].0 - batches[1].0 < 400, "{batches:?}");
    assert!(matches!(rig.outcomes(), [(1_000..), (1_000..), 0, 0]));
}
