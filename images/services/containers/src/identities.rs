//! The users and secrets of containers, and who may touch a container that has them.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use acl::{Caller, DEFAULT, Grant};
use crypto::SealingKey;
use kvproto::command::{Command, permission_of};
use sched::spec::Template;
use security::State;
use service::{Permission, ServiceError, forbidden, invalid};
use wasi::Operation;

use crate::Containers;
use crate::request::Request;

const GET: Permission = permission_of("get");
const SET: Permission = permission_of("set");
const APPEND: Permission = permission_of("append");
const SET_RANGE: Permission = permission_of("setrange");
const DEL: Permission = permission_of("del");
const SCAN: Permission = permission_of("scan");

/// A secret as a program gets it.
pub(super) struct OpenSecret<'a> {
    pub(super) name: &'a str,
    pub(super) value: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Identities {
    pub(super) state: Arc<State>,
    /// The key that opens secrets; `None` if the node was started without it.
    pub(super) key: Option<SealingKey>,
}

impl Identities {
    /// Allows a command for a program, if the container's user may give it. An operation needs the
    /// permissions of the commands that could do the same, so [`Self::check`] has few to compare.
    pub(super) fn grant(
        &self,
        template: &Template,
        operation: Operation,
        command: &Command,
    ) -> Option<Grant> {
        let needs: &[Permission] = match operation {
            Operation::Get | Operation::Exists | Operation::Version => &[GET],
            Operation::Put | Operation::Create | Operation::Swap(_) => &[SET],
            Operation::Add(_) => &[GET, SET],
            Operation::Append => &[APPEND],
            Operation::Overwrite(_) => &[SET_RANGE],
            Operation::Delete => &[DEL],
            Operation::List | Operation::Scan(_) => &[SCAN],
        };
        let policy = &self.state.policy;
        let caller = policy.caller(policy.named(user_of(template))?.login)?;
        caller
            .has(|it| needs.iter().all(|need| it.allow(need)) && command.check(it, false).is_ok())
            .then_some(caller.grant)
    }

    /// Opens the secrets of a container. The error is for the replica's log.
    pub(super) fn secrets<'a>(
        &self,
        template: &'a Template,
    ) -> Result<Vec<OpenSecret<'a>>, String> {
        let open = |name: &'a sched::Name| {
            let secret =
                self.state.secret(name.as_str()).ok_or(format!("there is no secret '{name}'"))?;
            let value = self.key.as_ref().and_then(|key| secret.open(key));
            let value = value.ok_or(format!("this node lacks the key of the secret '{name}'"))?;
            Ok(OpenSecret { name: name.as_str(), value })
        };
        template.secrets.iter().map(open).collect()
    }

    /// Checks that the caller has all keys and secrets of a template. A program can pass on whatever it may
    /// use, so whoever chooses the program, or looks into it, must hold all of that.
    fn check(&self, template: &Template, caller: &Caller) -> Result<(), ServiceError> {
        let name = user_of(template);
        let user = self.state.policy.named(name).filter(|it| it.is_enabled || name != DEFAULT);
        let covers = |own: &acl::Rights| {
            user.is_none_or(|user| {
                let lacks = |it: &Permission| user.rights.allow(it) && !own.allow(it);
                own.cover_keys(&user.rights)
                    && ![GET, SET, APPEND, SET_RANGE, DEL, SCAN].iter().any(lacks)
            })
        };
        if caller.is_anonymous() && name != DEFAULT || !caller.has(covers) {
            return Err(forbidden(format_args!(
                "the container has the keys of the user '{name}', and this user does not"
            )));
        }
        match template.secrets.iter().find(|it| !caller.has(|own| own.allow_secret(it.as_str()))) {
            Some(name) => Err(forbidden(format_args!(
                "the container has the secret '{name}', and this user does not"
            ))),
            None => Ok(()),
        }
    }

    /// Checks that the caller has all keys and secrets of a new template, and that its user and secrets
    /// exist.
    pub(super) fn check_new(
        &self,
        template: &Template,
        caller: &Caller,
    ) -> Result<(), ServiceError> {
        self.check(template, caller)?;
        if self.state.policy.named(user_of(template)).is_none() {
            return Err(invalid(format_args!("user: there is no user '{}'", user_of(template))));
        }
        let missing = template.secrets.iter().find(|it| self.state.secret(it.as_str()).is_none());
        missing.map_or(Ok(()), |name| {
            Err(invalid(format_args!("secrets: there is no secret '{name}'")))
        })
    }
}

fn user_of(template: &Template) -> &str {
    template.user.as_deref().unwrap_or(DEFAULT)
}

impl Containers {
    /// Checks a request against all revisions of the container that it names.
    pub(super) fn check_caller(&self, request: &Request) -> Result<(), ServiceError> {
        let name = request.name().ok().filter(|_| request.operation.is_guarded());
        let Some(name) = name else { return Ok(()) };
        let known =
            self.scheduler.state().containers().get(&name).into_iter().flat_map(|it| &it.revisions);
        known
            .map(|it| &**it)
            .chain(self.runs.revisions_of(&name))
            .try_for_each(|it| self.identities.check(&it.template, &request.caller))
    }
}
