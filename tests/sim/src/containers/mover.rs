//! A second operator, who migrates and restarts replicas and drains nodes, and does not repeat what fails.

use base::{Duration, Instant, NodeId, Prng};

use super::programs::App;
use crate::counts::{Counts, Kind};
use crate::http::{Call, Host, Request};

/// The longest time from a response to the next request.
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// One request in so many drains a node, ends that, or restarts a replica.
const DRAINS_EVERY: u64 = 30;
const UNDRAINS_EVERY: u64 = 4;
const RESTARTS_EVERY: u64 = 15;
/// What is moved, and how often.
const MOVED: [App; 13] = {
    use App::*;
    [Echo, Echo, Echo, Pipe, Pipe, Owner, OtherOwner, Sum, Sum, Web, Relay, Spin, Flaky]
};

/// The user.
#[derive(Debug)]
pub struct Mover {
    nodes: u16,
    /// The request in progress, and whether it ends the drain.
    call: Option<(Call, bool)>,
    due: Instant,
    /// The node that may be drained. There is only one, so that the others have room.
    drained: Option<u64>,
    prng: Prng,
}

/// The request that drains a node with `PUT`, or ends that with `DELETE`.
pub fn drain(method: &str, node: u64) -> Request {
    Request::new(format!("{method} /v1/schedule/nodes/{node}/drain"))
}

impl Mover {
    /// The user of a cluster with so many nodes.
    pub fn new(nodes: u16, seed: u64) -> Mover {
        Mover { nodes, call: None, due: Instant::ORIGIN, drained: None, prng: Prng::new(seed) }
    }

    /// Continues its request, or sends another one if there is a node for that.
    ///
    /// # Panics
    /// If a node does not understand a request.
    pub fn advance(
        &mut self,
        host: &mut Host,
        id: Option<NodeId>,
        counts: &mut Counts,
        now: Instant,
    ) {
        if let Some((call, undrains)) = &mut self.call {
            let Some(response) = host.advance(call, now) else { return };
            let text = String::from_utf8_lossy(&response.body);
            let is_understood = matches!(response.status, 0 | 200 | 404 | 409 | 503..);
            assert!(is_understood, "containers: the mover gets {} {text}", response.status);
            counts.add(Kind::MovesRefused, (response.status == 409).into());
            self.drained.take_if(|_| *undrains && response.status == 200);
            self.call = None;
            self.due = now + self.prng.duration_between(Duration::ZERO, PAUSE_MAX);
        }
        if let Some(id) = id.filter(|_| now >= self.due) {
            let (request, undrains) = self.draw();
            self.call = Some((host.call(id, &request, now), undrains));
        }
    }

    fn draw(&mut self) -> (Request, bool) {
        let node = self.prng.between(1, self.nodes.into());
        match self.drained {
            Some(drained) if self.prng.chance(1, UNDRAINS_EVERY) => {
                (drain("DELETE", drained), true)
            }
            None if self.prng.chance(1, DRAINS_EVERY) => {
                (drain("PUT", *self.drained.insert(node)), false)
            }
            _ if self.prng.chance(1, RESTARTS_EVERY) => {
                let name = [App::Sum, App::Web, App::Flaky][self.prng.below(3) as usize].name();
                (Request::new(format!("POST /v1/containers/{name}/restart?replica=1")), false)
            }
            _ => {
                let name = MOVED[self.prng.below(MOVED.len() as u64) as usize].name();
                let to =
                    if self.prng.chance(1, 2) { format!("?node={node}") } else { String::new() };
                (Request::new(format!("POST /v1/containers/{name}/migrate{to}")), false)
            }
        }
    }
}
