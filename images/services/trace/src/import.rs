//! The traces, metrics and logs of applications: who is served next, who waits, and who is refused.
//!
//! A sender gets its response only after the collector has answered. So nothing that a node holds has been
//! acknowledged: it may crash, or give up any batch to make room, and the sender repeats it.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use base::{Duration, Instant};
use net::http::Response;
use service::{Effect, NEXT_PART, RequestId};
use trace::otlp::{Body, Encoding, Receipt, Signal};

use super::TraceService;
use super::batch::{Batch, Part, Progress};
use super::upload::{Upload, Verdict};

/// Maximum number of batches of one signal.
const BATCHES_MAX: usize = 128;
/// A batch that cannot go on is refused at this age. SDKs have 10 s for all their attempts.
const HOLD_MAX: Duration = Duration::from_secs(5);
/// After waiting so long for room, a batch displaces those whose senders have been silent as long.
const PATIENCE: Duration = Duration::from_secs(1);
/// A sender that is silent so long within a batch is gone.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// How often those times are checked, while there are batches.
const REVIEW_EVERY: Duration = Duration::from_millis(100);
/// So long after a refusal, spans may arrive for the second time.
const REPEATS_FOR: Duration = Duration::from_secs(60);
/// After this much work, the node rests for as long as it has worked, so imports get half of the processor.
const WORK_MIN: Duration = Duration::from_millis(4);
/// The machine may have been paused meanwhile.
const REST_MAX: Duration = Duration::from_millis(50);

const NO_ROOM: &str = "telemetry of applications is refused for lack of room; \
    see 'trace export', send to more nodes, or add memory";
const NO_COLLECTOR: &str = "telemetry of applications is refused because the collector does not take it; \
    see 'trace export'";
const GIVEN_UP: &str =
    "the node has given up this batch, which was slow or had no room; send it again";

struct Import {
    sender: u64,
    signal: Signal,
    encoding: Encoding,
    /// `None` once the uploader has it.
    batch: Option<Box<Batch>>,
    /// The request of the current part, unless it is the sender's turn …
    request: Option<RequestId>,
    /// … since this time.
    since: Instant,
    is_deferred: bool,
    started: Instant,
    /// The memory of `batch`.
    bytes: usize,
    items: u64,
    /// Spans that the store has not taken.
    invalid: u64,
}

#[derive(Default)]
pub(super) struct Imports {
    /// Oldest first.
    all: Vec<Import>,
    /// The signals and the compressor take turns.
    turn: usize,
    /// Whether no step is possible until there is news.
    is_stuck: bool,
    worked: Duration,
    ready_at: Instant,
    review_at: Instant,
    repeats_until: Instant,
    /// By signal: requests that were to be repeated, and items for which there is no collector.
    pub(super) refused: [u64; 3],
    pub(super) discarded: [u64; 3],
}

impl Imports {
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.all.first().map(|_| if self.is_stuck { self.review_at } else { self.ready_at })
    }

    fn of_request(&self, id: RequestId) -> Option<usize> {
        self.all.iter().position(|import| import.request == Some(id))
    }

    fn of_sender(&self, sender: u64) -> Option<usize> {
        self.all.iter().position(|import| import.sender == sender)
    }

    fn oldest(&self) -> [Option<usize>; 3] {
        Signal::ALL.map(|signal| self.all.iter().position(|import| import.signal == signal))
    }
}

/// Who may take more memory. Each signal has a third; its oldest batch may also have what the others leave.
struct Room {
    free_bytes: usize,
    is_within_share: [bool; 3],
    oldest: [Option<usize>; 3],
}

impl Room {
    fn admits(&self, index: usize, signal: Signal) -> bool {
        self.free_bytes > 0
            && (self.is_within_share[signal as usize] || self.oldest.contains(&Some(index)))
    }
}

impl TraceService {
    pub(super) fn handle_part(&mut self, id: RequestId, part: &Part<'_>, now: Instant) {
        if part.is_first
            && let Err(refusal) = self.begin_import(part, now)
        {
            return self.answer(id, refusal);
        }
        let Some(index) = self.imports.of_sender(part.sender) else {
            let refusal = self.refusal(part.signal, GIVEN_UP, now);
            return self.answer(id, refusal);
        };
        let import = &mut self.imports.all[index];
        (import.request, import.since, import.is_deferred) = (Some(id), now, false);
        import.batch.iter_mut().for_each(|batch| batch.add(part));
        self.imports.is_stuck = false;
        self.borrow_for(part.signal, now);
    }

    fn begin_import(&mut self, part: &Part<'_>, now: Instant) -> Result<(), Response> {
        let Part { sender, signal, .. } = *part;
        let to = self.exporter.as_ref().map(|exporter| exporter.uploader.encoding);
        let batch = Batch::new(part, to).inspect_err(|_| self.invalid_imports += 1)?;
        if self.imports.all.iter().filter(|it| it.signal == signal).count() == BATCHES_MAX {
            let is_slow = |it: &Import| it.signal == signal && it.is_slow(now);
            let slow = self.imports.all.iter().position(is_slow);
            let slow = slow.ok_or_else(|| self.refusal(signal, NO_ROOM, now))?;
            self.give_up(slow, NO_ROOM, now);
        }
        self.imports.all.push(Import {
            sender,
            signal,
            encoding: part.encoding()?,
            batch: Some(Box::new(batch)),
            request: None,
            since: now,
            is_deferred: false,
            started: now,
            bytes: 0,
            items: 0,
            invalid: 0,
        });
        Ok(())
    }

    /// The memory of the batches of each signal.
    pub(super) fn import_bytes(&self) -> [usize; 3] {
        let [mut bytes @ .., _] = self.exporter.as_ref().map_or([0; 4], |it| it.uploader.bytes());
        self.imports.all.iter().for_each(|it| bytes[it.signal as usize] += it.bytes);
        bytes
    }

    fn room(&self) -> Room {
        let (used, most) = (self.import_bytes(), self.memory.batch_bytes());
        Room {
            free_bytes: most.saturating_sub(used.iter().sum()),
            is_within_share: used.map(|bytes| bytes < most / used.len()),
            oldest: self.imports.oldest(),
        }
    }

    /// The memory has changed: gives up the youngest batches until the others fit.
    pub(super) fn fit_imports(&mut self, now: Instant) {
        self.imports.is_stuck = false;
        while self.room().free_bytes == 0 {
            self.give_up(self.imports.all.len() - 1, NO_ROOM, now);
        }
    }

    /// Takes one step, if it is due.
    pub(super) fn advance_imports(&mut self, now: Instant) {
        if self.imports.poll_timeout().is_none_or(|due| now < due) {
            return;
        }
        if self.imports.review_at <= now {
            self.imports.review_at = now + REVIEW_EVERY;
            self.review_imports(now);
        }
        let (room, start) = (self.room(), self.probe.get().now());
        self.imports.is_stuck = self.memory.is_awaited(now)
            || !(0..=Signal::ALL.len()).any(|_| self.take_turn(&room, now));
        let (imports, done) = (&mut self.imports, self.probe.get().now());
        imports.worked = imports.worked + done.since(start);
        if imports.worked >= WORK_MIN {
            imports.ready_at = done + core::mem::take(&mut imports.worked).min(REST_MAX);
        }
    }

    /// Returns whether there was something to do.
    fn take_turn(&mut self, room: &Room, now: Instant) -> bool {
        self.imports.turn = (self.imports.turn + 1) % (Signal::ALL.len() + 1);
        let Some(&signal) = Signal::ALL.get(self.imports.turn) else {
            return self.exporter.as_mut().is_some_and(|it| it.uploader.compress(room.free_bytes));
        };
        let next = self.imports.all.iter().position(|it| it.signal == signal && it.has_input());
        next.filter(|index| room.admits(*index, signal))
            .map(|index| self.read(index, now))
            .is_some()
    }

    fn read(&mut self, index: usize, now: Instant) {
        let import = &mut self.imports.all[index];
        let (Some(batch), Some(id)) = (&mut import.batch, import.request) else { return };
        let progress = batch.step();
        let may_repeat = now < self.imports.repeats_until;
        let invalid = self.imported.import_unless_repeated(&batch.reader.take_spans(), may_repeat);
        self.invalid_spans += invalid;
        import.invalid += invalid;
        (import.items, import.bytes) = (batch.reader.items(), batch.memory_bytes());
        match progress {
            Ok(Progress::NextStep) => {}
            Ok(Progress::NextPart) => {
                (import.request, import.since) = (None, now);
                self.answer(id, Response::text(NEXT_PART, ""));
            }
            Ok(Progress::Complete(body)) => self.forward(index, body, now),
            Err(refusal) => {
                self.invalid_imports += 1;
                self.end_import(index, Some(refusal));
            }
        }
    }

    fn forward(&mut self, index: usize, body: Body, now: Instant) {
        let import = &mut self.imports.all[index];
        let Import { request, signal, items, invalid, .. } = *import;
        if let Some(exporter) = &mut self.exporter {
            (import.batch, import.bytes, import.since) = (None, 0, now);
            return exporter.uploader.push(Upload::new(request, signal, items, body), now);
        }
        if signal != Signal::Traces {
            self.imports.discarded[signal as usize] += items;
        }
        let message = "a span needs a trace ID and a span ID".into();
        let response = import.response(Ok(Receipt { rejected: invalid, message }));
        self.end_import(index, Some(response));
    }

    /// Passes the collector's answers on.
    pub(super) fn deliver_verdicts(&mut self) {
        while let Some((id, verdict)) =
            self.exporter.as_mut().and_then(|it| it.uploader.verdicts.pop())
        {
            if let Some(index) = self.imports.of_request(id) {
                self.end_import(index, Some(self.imports.all[index].response(verdict)));
            }
        }
    }

    /// Ends the batches that have waited too long, and those that are in the way.
    fn review_imports(&mut self, now: Instant) {
        let room = self.room();
        let starving = self.imports.all.iter().enumerate().position(|(index, it)| {
            it.has_input() && !room.admits(index, it.signal) && now.since(it.since) >= PATIENCE
        });
        // Incomplete batches have filled the memory, and would wait for each other.
        let is_in_the_way = |it: &Import| it.bytes > 0 && room.free_bytes == 0;
        let youngest = self.imports.all.iter().rposition(is_in_the_way);
        let displaced = youngest.filter(|index| starving.is_some_and(|first| first < *index));
        for index in (0..self.imports.all.len()).rev() {
            let import = &mut self.imports.all[index];
            let is_waiting = now.since(import.since) >= PATIENCE;
            let is_overdue = is_waiting && now.since(import.started) >= HOLD_MAX;
            let is_sending =
                |id| self.exporter.as_ref().is_some_and(|it| it.uploader.is_sending(id));
            match (import.request, &import.batch) {
                _ if displaced == Some(index) => self.give_up(index, NO_ROOM, now),
                (None, _)
                    if now.since(import.since) >= SILENCE_MAX
                        || starving.is_some() && import.is_slow(now) =>
                {
                    self.give_up(index, GIVEN_UP, now)
                }
                (Some(_), Some(batch))
                    if is_overdue
                        && (batch.read_bytes == 0 || !room.admits(index, import.signal)) =>
                {
                    self.give_up(index, NO_ROOM, now)
                }
                (Some(id), None) if is_overdue && !is_sending(id) => {
                    self.give_up(index, NO_COLLECTOR, now)
                }
                // Not at once, because a client that has only closed its own side then counts as gone.
                (Some(id), _) if is_waiting && !import.is_deferred => {
                    import.is_deferred = true;
                    self.effects.push_back(Effect::Defer(id));
                }
                _ => {}
            }
        }
    }

    /// The sender has left, or its time is up.
    pub(super) fn cancel_import(&mut self, id: RequestId, now: Instant) {
        let Some(index) = self.imports.of_request(id) else { return };
        let import = &self.imports.all[index];
        let is_overdue = import.batch.is_none() && now.since(import.since) >= HOLD_MAX;
        self.give_up(index, if is_overdue { NO_COLLECTOR } else { GIVEN_UP }, now);
    }

    fn give_up(&mut self, index: usize, reason: &'static str, now: Instant) {
        let Import { request, signal, .. } = self.imports.all[index];
        if let (Some(id), Some(exporter)) = (request, &mut self.exporter) {
            exporter.uploader.cancel(id);
        }
        self.imports.repeats_until = now + REPEATS_FOR;
        let refusal = request.map(|_| self.refusal(signal, reason, now));
        self.end_import(index, refusal);
    }

    /// Counts and reports a refusal, and returns the response that asks for another attempt.
    fn refusal(&mut self, signal: Signal, reason: &'static str, now: Instant) -> Response {
        self.imports.refused[signal as usize] += 1;
        if reason != GIVEN_UP {
            self.effects.push_back(Effect::Exhausted("otlp_queue", reason.into()));
        }
        let ready_at =
            self.exporter.as_ref().map_or(now, |it| it.uploader.ready_at(signal).max(now));
        let seconds = (ready_at.since(now).as_millis() / 1_000).max(1);
        Response {
            fields: format!("Retry-After: {seconds}\r\n").into(),
            ..Response::text(503, reason)
        }
    }

    fn end_import(&mut self, index: usize, response: Option<Response>) {
        self.imports.is_stuck = false;
        if let Some((id, response)) = self.imports.all.remove(index).request.zip(response) {
            self.answer(id, response);
        }
    }

    fn answer(&mut self, id: RequestId, response: Response) {
        self.effects.push_back(Effect::Respond(id, service::Response::Http(Box::new(response))));
    }
}

impl Import {
    fn has_input(&self) -> bool {
        self.request.is_some() && self.batch.is_some()
    }

    /// Whether its sender stalls or trickles.
    fn is_slow(&self, now: Instant) -> bool {
        self.request.is_none()
            && (now.since(self.since) >= PATIENCE || now.since(self.started) >= HOLD_MAX)
    }

    fn response(&self, verdict: Verdict) -> Response {
        let receipt = match verdict {
            Ok(receipt) => Receipt { message: trace::printable(&receipt.message, 200), ..receipt },
            // Many back ends take only traces. An error would fill the application's log, and be exported.
            Err((404 | 405 | 501, _)) if self.signal != Signal::Traces => {
                let message = format!("the collector takes no {}", self.signal.name());
                Receipt { rejected: self.items, message }
            }
            // SDKs repeat a batch after 502, and others, such as 401, would seem to concern the node.
            Err((status, reason)) => {
                let text = format!("the collector has rejected the batch: {reason}");
                return Response::text(
                    if matches!(status, 400 | 413) { status } else { 500 },
                    &text,
                );
            }
        };
        let content = receipt.encode(self.signal, self.encoding);
        Response {
            status: 200,
            content_type: self.encoding.content_type(),
            content,
            fields: "".into(),
        }
    }
}
