//! Producers and workers of a job queue, on the nodes' Redis ports.
//!
//! Producers push numbered jobs. Workers take them with `BRPOP`, `BLMOVE` and `RPOP`, and sometimes leave
//! while they are blocked. The [`history`] of their calls must be that of one queue.

use base::{Instant, Prng};
use kv::machine::APPLICATIONS_VERSION;
use simkit::counters;
use simkit::queue_history as history;

use crate::counts::Kind;
use crate::etcd::{Context, Link};
use history::{History, Pop, Span};

const PRODUCERS: usize = 2;
const WORKERS: usize = 4;
/// Jobs are padded to at most this length, so that a dozen of them no longer fit a packed list.
const JOB_MAX_BYTES: u64 = 700;

counters! {
    /// What is counted.
    pub enum QueueEvent {
        /// Jobs whose push was acknowledged.
        Pushed,
        /// Jobs that workers have popped.
        Popped,
        /// Jobs that workers have moved to another list.
        Moved,
        /// Pops that have found no job in time.
        FoundNone,
        /// Pops whose outcome is unknown.
        PopsUnanswered,
        /// Changes of other collections.
        OtherChanges,
    }
}

/// A reply in RESP2.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Answer {
    Nil,
    /// A number, a string, or the last string of an array.
    Text(String),
    Error(String),
}

impl Answer {
    /// Takes a reply without nested arrays, once it is complete.
    pub(crate) fn take(link: &mut Link) -> Option<Answer> {
        let text = str::from_utf8(&link.received).ok()?.strip_suffix("\r\n")?;
        let lines = Vec::from_iter(text.split("\r\n"));
        let (answer, count) = match lines[0].split_at(1) {
            ("*" | "$", "-1") => (Answer::Nil, 1),
            ("-", error) => (Answer::Error(error.into()), 1),
            ("*", count) => {
                (Answer::Text(lines[lines.len() - 1].into()), 1 + 2 * count.parse::<usize>().ok()?)
            }
            ("$", _) => (Answer::Text(lines[lines.len() - 1].into()), 2),
            (_, text) => (Answer::Text(text.into()), 1),
        };
        assert!(lines.len() <= count, "queues: one command has several replies: {lines:?}");
        (lines.len() == count).then(|| link.received.clear()).map(|()| answer)
    }
}

#[derive(Clone, Copy, Debug)]
enum Request {
    Push(u64),
    Pop,
    Move,
    /// A change of another collection. The nodes must only agree on its effect.
    Other,
}

#[derive(Default)]
struct Client {
    link: Option<Link>,
    pending: Option<(Request, Instant)>,
    rests_until: Instant,
}

/// All these clients. The first ones are the producers.
#[derive(Default)]
pub(crate) struct Workload {
    clients: [Client; PRODUCERS + WORKERS],
    last_job: u64,
    pub(crate) history: History,
}

impl std::fmt::Debug for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Workload")
    }
}

impl Workload {
    /// Whether a client waits for a reply.
    pub(crate) fn is_waiting(&self) -> bool {
        self.clients.iter().any(|client| client.pending.is_some())
    }

    pub(crate) fn advance(&mut self, context: &mut Context<'_>) {
        for number in 0..self.clients.len() {
            let mut client = std::mem::take(&mut self.clients[number]);
            self.listen(&mut client, context);
            // After the faults, the producers go on until no worker is blocked.
            let has_work = context.is_busy || number < PRODUCERS && self.has_blocked_worker();
            if has_work && client.pending.is_none() && client.rests_until <= context.time.now {
                self.ask(&mut client, number < PRODUCERS, context);
            }
            self.clients[number] = client;
        }
    }

    fn has_blocked_worker(&self) -> bool {
        self.clients[PRODUCERS..].iter().any(|worker| worker.pending.is_some())
    }

    fn ask(&mut self, client: &mut Client, is_producer: bool, context: &mut Context<'_>) {
        client.link = client.link.take().or_else(|| Link::open(node::RESP_PORT, context));
        let Some(link) = &mut client.link else { return };
        let kv = context.machine(link.node).kv();
        if kv.is_none_or(|kv| kv.machine().settings().version < APPLICATIONS_VERSION) {
            return;
        }
        let prng = &mut *context.prng;
        let timeout = ["0", "0", "0.02", "0.1", "1"][prng.below(5) as usize];
        let (request, line) = match (is_producer, prng.below(8)) {
            (true, 0..2) => (Request::Other, other_change(prng)),
            (true, _) => {
                self.last_job += 1;
                let width = prng.below(JOB_MAX_BYTES) as usize;
                (Request::Push(self.last_job), format!("LPUSH jobs {:0width$}", self.last_job))
            }
            (false, 0) => (Request::Pop, "RPOP jobs".into()),
            (false, 1..4) => (Request::Pop, format!("BRPOP urgent jobs {timeout}")),
            (false, _) => (Request::Move, format!("BLMOVE jobs taken RIGHT LEFT {timeout}")),
        };
        let (node, now) = (link.node, context.time.now);
        context.trace.log(now, || format!("a client of the queue asks node {node}: {request:?}"));
        link.unsent.extend(format!("{line}\r\n").bytes());
        client.pending = Some((request, now));
    }

    fn listen(&mut self, client: &mut Client, context: &mut Context<'_>) {
        let Some(mut link) = client.link.take() else { return };
        let stays = link.transfer(context) && !context.sometimes(200);
        let answer = Answer::take(&mut link);
        if let Some((request, called)) = client.pending.take_if(|_| answer.is_some() || !stays) {
            self.record(request, called, answer, context);
            // Long rests let jobs pile up, or make all workers wait.
            let rest_ms = if !context.is_busy || context.sometimes(40) { 400 } else { 12 };
            client.rests_until = context.within_ms(rest_ms);
        }
        if stays { client.link = Some(link) } else { link.close(context) }
    }

    fn record(
        &mut self,
        request: Request,
        called: Instant,
        answer: Option<Answer>,
        context: &mut Context<'_>,
    ) {
        let now = context.time.now;
        context.trace.log(now, || format!("{request:?} of {called:?} ends with {answer:.90?}"));
        let answer = match answer {
            Some(Answer::Error(text)) if text.starts_with("CLUSTERDOWN") => return,
            Some(Answer::Error(text)) if text.starts_with("TIMEOUT") => None,
            Some(Answer::Error(text)) => panic!("queues: {request:?} was answered {text}"),
            answer => answer,
        };
        let span = Span { called, answered: answer.as_ref().map(|_| now) };
        let job = match answer {
            Some(Answer::Text(text)) => text.parse().ok(),
            _ => None,
        };
        let is_move = matches!(request, Request::Move);
        match request {
            Request::Push(job) => _ = self.history.pushes.insert(job, span),
            Request::Pop | Request::Move => self.history.pops.push(Pop { span, is_move, job }),
            Request::Other => {}
        }
        let event = match (request, span.answered, job) {
            (Request::Push(_) | Request::Other, None, _) => return,
            (Request::Push(_), ..) => QueueEvent::Pushed,
            (Request::Other, ..) => QueueEvent::OtherChanges,
            (_, None, _) => QueueEvent::PopsUnanswered,
            (.., None) => QueueEvent::FoundNone,
            (Request::Pop, ..) => QueueEvent::Popped,
            (Request::Move, ..) => QueueEvent::Moved,
        };
        context.counts.increment(Kind::Queues(event));
    }

    /// Closes all connections.
    pub(crate) fn leave(self, context: &mut Context<'_>) -> History {
        self.clients.into_iter().filter_map(|it| it.link).for_each(|link| link.close(context));
        self.history
    }
}

/// A node that has loaded a tree from a snapshot must treat it like the nodes that have built it, also when
/// it chooses members at random.
fn other_change(prng: &mut Prng) -> String {
    let first = prng.below(400);
    let numbers = first..first + prng.between(1, 90);
    let members = String::from_iter(numbers.clone().map(|it| format!(" m{it}")));
    let pairs = String::from_iter(numbers.map(|it| format!(" {} m{it}", it * 7 % 200)));
    match prng.below(12) {
        0..3 => format!("SADD set{members}"),
        3 => format!("SPOP set {}", prng.between(1, 40)),
        4..6 => format!("HSET fields{pairs}"),
        6..8 => format!("ZADD ranking{pairs}"),
        8 => format!("ZREM ranking{members}"),
        9 => "ZUNIONSTORE union 2 ranking set".into(),
        10 => format!("COPY set set DB {} REPLACE", prng.between(1, 3)),
        _ => format!("PEXPIRE {} 50", ["set", "fields", "ranking"][prng.below(3) as usize]),
    }
}
