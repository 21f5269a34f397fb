//! A user who runs, updates, scales and deletes containers, and repeats each change until it is acknowledged.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::Prng;

use super::http::{Request, Response};
use super::programs::{App, VERSIONS};
use crate::counts::{Counts, Kind};

const REPLICAS_MAX: u64 = 3;

/// What a container should be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wish {
    /// The version of its image.
    pub version: u64,
    /// The number of its replicas.
    pub replicas: u64,
}

/// The user.
#[derive(Debug)]
pub struct Operator {
    /// The changes that are still to be made; `None` deletes. Each takes two requests.
    changes: VecDeque<(App, Option<Wish>)>,
    has_made_first_request: bool,
    acknowledged: BTreeMap<App, Wish>,
    /// Those with a request whose outcome is unknown. It may take effect after later ones.
    doubtful: BTreeSet<App>,
}

impl Operator {
    /// A user who begins by running every app.
    pub fn new(prng: &mut Prng) -> Operator {
        Operator {
            changes: App::ALL.map(|app| (app, Some(draw_wish(app, prng)))).into(),
            has_made_first_request: false,
            acknowledged: BTreeMap::new(),
            doubtful: BTreeSet::new(),
        }
    }

    /// Whether all changes are acknowledged.
    pub fn is_done(&self) -> bool {
        self.changes.is_empty()
    }

    /// Decides on another change.
    pub fn plan_change(&mut self, prng: &mut Prng) {
        let app = [App::Sum, App::Sum, App::Web, App::Web, App::Relay, App::Spin];
        let app = app[prng.below(app.len() as u64) as usize];
        let deletes = self.acknowledged.contains_key(&app) && prng.chance(1, 4);
        self.changes.push_back((app, (!deletes).then(|| draw_wish(app, prng))));
    }

    /// Decides to delete everything.
    pub fn plan_deletions(&mut self) {
        self.changes.extend(App::ALL.map(|app| (app, None)));
    }

    /// The request that is due.
    pub fn request(&self) -> Option<Request> {
        let (app, wish) = *self.changes.front()?;
        let (route, body) = match (wish, self.has_made_first_request) {
            (Some(wish), false) => ("PUT /v1/images", app.image(wish.version).to_vec()),
            (Some(wish), true) => {
                ("PUT /v1/containers", app.specification(wish.replicas).to_string().into())
            }
            (None, false) => ("DELETE /v1/containers", Vec::new()),
            (None, true) => ("DELETE /v1/images", Vec::new()),
        };
        Some(Request { body, ..Request::new(format!("{route}/{}", app.name())) })
    }

    /// Takes the response to [`Operator::request`].
    ///
    /// # Panics
    /// If a node has refused the request for no reason.
    pub fn handle_response(&mut self, response: &Response, counts: &mut Counts) {
        let (app, wish) = self.changes[0];
        let text = String::from_utf8_lossy(&response.body);
        match response.status {
            200 => {}
            0 | 500.. => _ = self.doubtful.insert(app),
            // An earlier request has deleted the image meanwhile.
            409 if self.doubtful.contains(&app) => self.has_made_first_request = false,
            status => panic!("containers: {app:?}, {wish:?} is refused: {status} {text}"),
        }
        if response.status != 200 || !std::mem::replace(&mut self.has_made_first_request, true) {
            return;
        }
        self.changes.pop_front();
        self.has_made_first_request = false;
        counts.add(Kind::Updates, text.contains("updating").into());
        counts.note(if wish.is_some() { Kind::Uploads } else { Kind::Deletions });
        self.acknowledged.remove(&app);
        self.acknowledged.extend(wish.map(|wish| (app, wish)));
    }

    /// Whether the cluster may have this container, or none, once all changes are acknowledged.
    pub fn accepts(&self, app: App, found: Option<Wish>) -> bool {
        // All requests for an owner ask for the same.
        let is_open = self.doubtful.contains(&app) && !App::OWNERS.contains(&app);
        is_open || self.acknowledged.get(&app) == found.as_ref()
    }
}

fn draw_wish(app: App, prng: &mut Prng) -> Wish {
    let most = if matches!(app, App::Sum | App::Web) { REPLICAS_MAX } else { 1 };
    Wish { version: prng.below(VERSIONS), replicas: prng.between(1, most) }
}
