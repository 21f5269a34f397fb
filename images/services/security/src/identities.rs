//! Issues the certificates of services. Workers sign them if they can, and the node's spare time otherwise.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use core::any::Any;

use acl::Area;
use base::{Duration, Instant};
use security::Draft;
use service::{Effect, FinishedJob, Job, RequestId, ServiceError, Slice, forbidden, invalid};
use shell::{Record, Value};

use crate::changes::text;
use crate::operation::Request;
use crate::{Pending, Security};

/// The identity that a request has asked for.
#[derive(Debug)]
struct Signing {
    id: RequestId,
    uri: String,
    draft: Draft,
    /// Empty until it is signed.
    pem: String,
}

impl Job for Signing {
    fn run(&mut self, _elapsed: &dyn Fn() -> Duration) {
        self.pem = self.draft.sign_as_pem();
    }
}

/// The identities that wait for their signature.
#[derive(Default)]
pub(crate) struct Identities {
    /// Invariant: each has a request that is [`Pending::Signature`].
    waiting: VecDeque<Signing>,
    awaits_slice: bool,
}

impl Identities {
    pub(crate) fn cancel(&mut self, id: RequestId) {
        self.waiting.retain(|it| it.id != id);
    }

    /// Asks for a slice if one is needed.
    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        let asks = !self.waiting.is_empty() && !self.awaits_slice;
        self.awaits_slice |= asks;
        asks.then_some(Effect::Slice)
    }
}

impl Security {
    /// Orders a certificate and a key for a service. They are for the user with its name, and for those who
    /// manage security.
    pub(crate) fn order_identity(
        &mut self,
        id: RequestId,
        Request { arguments, caller, .. }: &Request,
        now: Instant,
    ) -> Result<(), ServiceError> {
        let name = arguments.first().map(text).unwrap_or_default();
        let is_own = !caller.is_anonymous() && caller.name() == name;
        if !self.state.policy.honours(caller.grant)
            || !is_own && caller.check(&Area::Security.change()).is_err()
        {
            return Err(forbidden(
                "a user only gets the identity of the service with its own name",
            ));
        }
        let service = name.parse().map_err(invalid)?;
        let date = self.unix_seconds(now);
        let issuer = self.issuer()?;
        let uri = issuer.uri(&[security::SERVICE_PATH, &name].concat());
        let draft = issuer.draft_for(&service, date);
        self.pending.insert(id, Pending::Signature);
        self.identities.waiting.push_back(Signing { id, uri, draft, pem: String::new() });
        Ok(())
    }

    /// Signs one identity, or lends it to a worker.
    pub(crate) fn handle_slice(&mut self, slice: Slice<'_>) {
        self.identities.awaits_slice = false;
        let Some(mut signing) = self.identities.waiting.pop_front() else { return };
        if slice.free_workers > 0 {
            self.effects.push_back(Effect::Workers(Box::new(signing)));
        } else {
            signing.run(slice.elapsed);
            self.deliver(signing);
        }
    }

    /// Takes an identity back from its worker.
    pub(crate) fn handle_job(&mut self, finished: FinishedJob) {
        let signing = (finished.job as Box<dyn Any>).downcast();
        self.deliver(*signing.expect("the service has no other jobs"));
    }

    fn deliver(&mut self, Signing { id, uri, pem, .. }: Signing) {
        if self.pending.remove(&id).is_some() {
            let record =
                Record::default().with("uri", Value::text(uri)).with("pem", Value::text(pem));
            self.effects.push_back(Effect::Respond(id, record.into()));
        }
    }
}
