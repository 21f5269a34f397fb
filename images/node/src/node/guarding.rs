//! Follows the users and certificates in the log, and keeps requests from outliving their rights.

use alloc::sync::Arc;

use acl::{Login, Refusal};
use base::{Duration, Instant, LogIndex};
use crypto::{LinkKey, SealingKey};
use security::State;
use service::{ErrorCode, Event, Request, RequestId, Response, SecretsEvent, ServiceError};

use super::Node;

/// After a start, clients wait at most this long for the users that the node has known before.
const HOLD_MAX: Duration = Duration::from_secs(2);

const REVOKED: Response =
    Response::error(ErrorCode::Forbidden, "the permissions of this user have just changed");
const NOT_EXECUTED: ServiceError = ServiceError::new(
    ErrorCode::Busy,
    "not executed: no majority of the cluster responded in time",
);

/// What the node enforces.
#[derive(Debug, Default)]
pub(super) struct Guard {
    /// The state that clients and services were last told of.
    pub(super) state: Arc<State>,
    /// Whether the state is known to lack a change, so that only the owner of the token is served.
    pub(super) is_behind: bool,
    /// While clients wait after a start: when they are served at the latest.
    pub(super) hold_until: Option<Instant>,
}

impl Node {
    /// Lets clients wait, after the disk has been read, until the node knows its users.
    pub(super) fn begin_guarding(&mut self, now: Instant) {
        self.guard.is_behind = true;
        self.guard.hold_until = Some(now + HOLD_MAX);
        self.clients.hold(true);
        self.review_guard(now);
    }

    /// Serves users as soon as the state allows that.
    #[cold]
    pub(super) fn review_guard(&mut self, now: Instant) {
        let (settings, applied) = (&self.about.settings, self.state.machine().applied());
        let is_replaying = applied < self.replica.milestone();
        // A node that joins takes the cluster as it is.
        let must_lock = settings.is_secure && (settings.starts_locked() || applied == LogIndex(0));
        self.guard.is_behind =
            is_replaying || must_lock && self.guard.state.policy.lock().is_none();
        if self.guard.hold_until.take_if(|until| !is_replaying || *until <= now).is_some() {
            self.clients.hold(false);
            self.has_moved = true;
        }
        // An outdated policy may take a retired token for the owner's, and no client has the system's login.
        let trusted = if self.replica.is_token_retired() { Login::SYSTEM } else { Login::OWNER };
        let sole_login = self.guard.is_behind.then_some(trusted);
        self.clients.gate_mut().sole_login = sole_login;
        if let Some(kv) = self.state.store_mut() {
            kv.set_sole_login(sole_login);
        }
    }

    /// Enforces the security state of a snapshot that was just restored.
    pub(super) fn restore_security(&mut self, now: Instant) {
        self.state.set_policy(self.security.state().policy.clone(), now);
        self.follow_security(None, now);
    }

    /// Enforces the security state, if the entry at `index` or a snapshot has changed it.
    pub(super) fn follow_security(&mut self, index: Option<LogIndex>, now: Instant) {
        let state = self.security.state().clone();
        if Arc::ptr_eq(&state, &self.guard.state) {
            return;
        }
        let before = core::mem::replace(&mut self.guard.state, state.clone());
        let is_enforced = state.policy.revision() != before.policy.revision()
            || (state.authorities, &state.certificates, &state.additions)
                != (before.authorities, &before.certificates, &before.additions);
        if let Some(index) = index.filter(|_| is_enforced) {
            let token = self.about.settings.access.token;
            let is_token_retired = token.is_some_and(|it| state.policy.tokens().is_retired(it));
            self.replica.set_milestone(index, is_token_retired, now);
        }
        self.clients.set_security(&state);
        self.clients.set_policy(state.policy.clone());
        for id in self.waiting.find(&|it| !it.is_change && !state.policy.honours(it.caller.grant)) {
            self.end_request(id, REVOKED, now);
        }
        self.services.broadcast(&|| Event::Secrets(SecretsEvent::State(&state)), now);
    }

    /// Carries out [`service::SecretsEffect::ReplaceKey`].
    #[cold]
    pub(super) fn replace_key(&mut self, id: RequestId, key: LinkKey, now: Instant) {
        if let Err(reason) = self.replica.replace_key(key, self.random.bytes(), now) {
            self.end_request(id, Response::error(ErrorCode::Conflict, reason), now);
        }
    }

    /// Passes on the sealing key, after the node has got another link key.
    #[cold]
    pub(super) fn follow_key(&mut self, key: &SealingKey, now: Instant) {
        self.clients.set_key(key);
        self.services.broadcast(&|| Event::Secrets(SecretsEvent::Key(key)), now);
    }

    /// Lets a change wait until this node has caught up, and so knows whether its user still has the right.
    pub(super) fn hold_change(&mut self, id: RequestId, request: Request, now: Instant) {
        let Some(pending) = self.waiting.get_mut(id) else { return };
        pending.held = Some(request);
        if let Err(error) = self.read_for_change(id, now) {
            self.respond(id, Response::Error(error), now);
        }
    }

    /// Passes on or refuses a [held](Node::hold_change) change, once its read has ended.
    pub(super) fn release_change(&mut self, id: RequestId, has_caught_up: bool, now: Instant) {
        let Some(pending) = self.waiting.get_mut(id) else { return };
        let (service, Some(request)) = (pending.service, pending.held.take()) else { return };
        if !self.guard.state.policy.honours(request.caller.grant) {
            self.respond(id, REVOKED, now);
        } else if has_caught_up {
            self.pass_request(service, id, request, now);
        } else {
            self.respond(id, Response::Error(NOT_EXECUTED), now);
        }
    }

    /// Tells the services of a request that was refused.
    #[cold]
    pub(super) fn note_refusal(&mut self, refusal: &Refusal, now: Instant) {
        self.services.broadcast(&|| Event::Audit(refusal.clone()), now);
    }
}
