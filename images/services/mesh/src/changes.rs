//! Requests that change the registry, or wait until removed instances may stop.

use alloc::vec::Vec;

use base::limits::{MESH_REMOVAL_TIMEOUT_DEFAULT_MS, MESH_REMOVAL_TIMEOUT_MAX_MS};
use base::{Duration, Instant};
use bytes::Bytes;
use mesh::config::{Address, Canary, Manifest, Name, Region, RouteTable};
use mesh::registry::{
    self, Command, Difference, Drain, Prune, Refusal, RefusalKind, Renewal, TooManyRemovals,
    Verdict,
};
use mesh::{ServiceInstance, TrafficPolicy};
use service::{Effect, ErrorCode, Outcome, RequestId, Response, ServiceError, invalid};

use super::arguments::Arguments;
use super::calls::{Call, InstanceName};
use super::operation::{Item, Request};
use super::receipt::Receipt;
use super::{MeshService, ticket_of};

const DRAIN_DEFAULT: Duration = Duration::from_millis(MESH_REMOVAL_TIMEOUT_DEFAULT_MS);
const DRAIN_MAX: Duration = Duration::from_millis(MESH_REMOVAL_TIMEOUT_MAX_MS);

/// What a request waits for.
pub(super) enum Change {
    /// The result of its command.
    Command,
    /// The result of its command. Then the service, or only this instance, is drained until the timeout.
    Deletion { service: Name, instance: Option<Name>, timeout: Duration },
    /// A read; then all instances that were removed so far are drained for at most this long.
    Removals(Duration),
    /// The confirmations of all nodes.
    Drain(Receipt),
    /// The leader's answer to a renewal. If the lease has lapsed, this command registers it again.
    Renewal(Vec<u8>),
    /// A read, so that a manifest is compared with the current registry.
    Comparison(Request),
    /// The result of a manifest with these changes.
    Manifest(Difference),
    /// The first answers for new DNS names, so that a request right after the change finds its instance.
    Resolution(Receipt),
}

fn explain(refusal: Refusal) -> ServiceError {
    let code = match refusal.kind {
        RefusalKind::Invalid => ErrorCode::Invalid,
        RefusalKind::Conflict => ErrorCode::Conflict,
        RefusalKind::Full => ErrorCode::Full,
    };
    ServiceError::of(code, refusal)
}

impl MeshService {
    pub(super) fn begin_put(
        &mut self,
        id: RequestId,
        item: Item,
        request: &Request,
        now: Instant,
    ) -> Result<(), ServiceError> {
        let arguments = Arguments::of(request)?;
        let name = arguments.name()?;
        let body = arguments.body();
        let command = match item {
            Item::Service => {
                Command::PutService { name, policy: TrafficPolicy::parse(body).map_err(invalid)? }
            }
            Item::Instance => Command::PutInstance {
                service: name,
                id: arguments.id()?,
                instance: ServiceInstance::parse(body).map_err(invalid)?,
            },
            Item::RouteTable => {
                Command::PutRoute { name, table: RouteTable::parse(body).map_err(invalid)? }
            }
            Item::Canary => {
                Command::StartCanary { name, canary: Canary::parse(body).map_err(invalid)? }
            }
            Item::Region => {
                Command::PutRegion { name, region: Region::parse(body).map_err(invalid)? }
            }
        };
        self.submit(id, &command, Change::Command, now);
        Ok(())
    }

    pub(super) fn begin_delete(
        &mut self,
        id: RequestId,
        item: Item,
        request: &Request,
        now: Instant,
    ) -> Result<(), ServiceError> {
        let arguments = Arguments::of(request)?;
        let name = arguments.name()?;
        let deletion = |service: &Name, instance| {
            let timeout = arguments.timeout(DRAIN_DEFAULT, DRAIN_MAX)?;
            Ok(Change::Deletion { service: service.clone(), instance, timeout })
        };
        let (change, command) = match item {
            Item::Service => (deletion(&name, None)?, Command::DeleteService { name }),
            Item::Instance => {
                let id = arguments.id()?;
                (deletion(&name, Some(id.clone()))?, Command::DeleteInstance { service: name, id })
            }
            Item::RouteTable => (Change::Command, Command::DeleteRoute { name }),
            Item::Canary => (Change::Command, Command::DeleteCanary { name }),
            Item::Region => (Change::Command, Command::DeleteRegion { name }),
        };
        self.submit(id, &command, change, now);
        Ok(())
    }

    pub(super) fn begin_manifest(
        &mut self,
        id: RequestId,
        request: Request,
    ) -> Result<(), ServiceError> {
        Arguments::of(&request)?;
        // A manifest takes several times its size while it is compared and applied.
        let is_manifest = |it: &Change| matches!(it, Change::Comparison(_) | Change::Manifest(_));
        if self.changes.values().any(is_manifest) {
            let text = "another manifest is being applied: try again";
            return Err(ServiceError::new(ErrorCode::Busy, text));
        }
        self.effects.push_back(Effect::Read(ticket_of(id)));
        self.changes.insert(id, Change::Comparison(request));
        Ok(())
    }

    /// Begins the change that another service has asked for.
    pub(super) fn handle_call(&mut self, request: RequestId, call: Call, now: Instant) {
        self.is_dirty = true;
        let mut change = Change::Command;
        let command = match call {
            Call::Register { name: InstanceName { service, id }, address, ttl_seconds } => {
                let instance = match Address::new(address) {
                    Ok(address) => ServiceInstance {
                        ttl_seconds: Some(ttl_seconds),
                        ..ServiceInstance::at(address)
                    },
                    Err(problem) => return self.conclude(request, Err(invalid(problem))),
                };
                Command::PutInstance { service, id, instance }
            }
            Call::Drain(InstanceName { service, id }) => {
                change = Change::Deletion {
                    service: service.clone(),
                    instance: Some(id.clone()),
                    timeout: DRAIN_DEFAULT,
                };
                Command::DeleteInstance { service, id }
            }
            Call::Remove(InstanceName { service, id }) => Command::DeleteInstance { service, id },
            Call::DeleteIfUnused(name) => Command::DeleteUnusedService { name },
            Call::StopReusing(address) => {
                self.proxy_mut().stop_reusing(address);
                self.retire_in_shards(address);
                return self.conclude(request, Ok(Some(Response::returning::<Call>(()))));
            }
            Call::SetProxyDraining(is_draining) => {
                self.proxy_mut().set_draining(is_draining);
                self.settings.is_draining = is_draining;
                return self.conclude(request, Ok(Some(Response::returning::<Call>(()))));
            }
        };
        self.calls.insert(request);
        self.submit(request, &command, change, now);
    }

    pub(super) fn await_removals(
        &mut self,
        id: RequestId,
        request: &Request,
    ) -> Result<(), ServiceError> {
        let timeout = Arguments::of(request)?.timeout(DRAIN_DEFAULT, DRAIN_MAX)?;
        self.changes.insert(id, Change::Removals(timeout));
        self.effects.push_back(Effect::Read(ticket_of(id)));
        Ok(())
    }

    /// Proposes a command, unless it only renews a lease.
    fn submit(&mut self, id: RequestId, command: &Command, change: Change, now: Instant) {
        if let Command::PutInstance { service, id: instance_id, instance } = command
            && let Some(lease) =
                self.mesh().registry().renewable(service.as_str(), instance_id.as_str(), instance)
        {
            self.changes.insert(id, Change::Renewal(command.encode()));
            self.mesh_mut().renew(lease, id.0, now);
        } else {
            self.propose(id, command.encode(), change);
        }
    }

    fn propose(&mut self, id: RequestId, command: Vec<u8>, change: Change) {
        self.changes.insert(id, change);
        let command = Bytes::from(command);
        self.effects.push_back(Effect::Propose(ticket_of(id), command));
    }

    /// A read or a command of a request has ended.
    pub(super) fn continue_change(
        &mut self,
        id: RequestId,
        change: Change,
        outcome: Outcome,
        now: Instant,
    ) {
        let Some(result) = self.advance_change(id, change, outcome, now).transpose() else {
            return;
        };
        let routed = self.mesh().version();
        let registry = self.mesh().registry();
        match result {
            Ok(receipt) if registry.has_dns_names() && routed < registry.version() => {
                self.changes.insert(id, Change::Resolution(receipt));
            }
            result => self.finish_change(id, result),
        }
    }

    /// Responds to the changes that have waited for DNS, now that the data plane has caught up.
    pub(super) fn finish_resolved(&mut self) {
        let waiting = self.changes.iter().filter(|(_, it)| matches!(it, Change::Resolution(_)));
        for id in waiting.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some(Change::Resolution(receipt)) = self.changes.remove(&id) {
                self.finish_change(id, Ok(receipt));
            }
        }
    }

    fn finish_change(&mut self, id: RequestId, result: Result<Receipt, ServiceError>) {
        let is_call = self.calls.remove(&id);
        let respond = |receipt: Receipt| match is_call {
            true => receipt.check_drained().map(|()| Response::returning::<Call>(())),
            false => Ok(receipt.to_response()),
        };
        self.conclude(id, result.and_then(respond).map(Some));
    }

    fn advance_change(
        &mut self,
        id: RequestId,
        change: Change,
        outcome: Outcome,
        now: Instant,
    ) -> Result<Option<Receipt>, ServiceError> {
        let result = match (outcome, &change) {
            (Outcome::Failed(error), _) => return Err(error),
            (Outcome::Applied(result), _) => {
                registry::decode_result(&result).expect("this node has encoded it")
            }
            (_, Change::Comparison(request)) => return self.compare(id, Arguments::of(request)?),
            (_, &Change::Removals(timeout)) => {
                let version = self.mesh().registry().version();
                let drain = Drain { version, service: None, id: None };
                let started = self.drain(id, drain, timeout, Receipt::new(version, None), now);
                return started.map_err(|error| ServiceError::of(ErrorCode::Busy, error));
            }
            _ => unreachable!("it has only asked for a read or a command"),
        };
        match (change, result) {
            // The comparison has found no conflict, so the version is no longer the same.
            (Change::Manifest(_), Err(Refusal { kind: RefusalKind::Conflict, .. })) => Err(
                ServiceError::new(ErrorCode::Busy, "the registry has changed meanwhile: try again"),
            ),
            (_, Err(refusal)) => Err(explain(refusal)),
            (Change::Deletion { service, instance, timeout }, Ok(applied)) => {
                let drain =
                    Drain { version: applied.version, service: Some(service), id: instance };
                let too_many =
                    |error| ServiceError::of(ErrorCode::Busy, format_args!("deleted, but {error}"));
                self.drain(id, drain, timeout, Receipt::of(&applied), now).map_err(too_many)
            }
            (Change::Manifest(changes), Ok(applied)) => {
                Ok(Some(Receipt::of(&applied).with_difference(changes)))
            }
            (_, Ok(applied)) => Ok(Some(Receipt::of(&applied))),
        }
    }

    /// Asks all nodes to confirm a removal. The response waits for that.
    fn drain(
        &mut self,
        id: RequestId,
        drain: Drain,
        timeout: Duration,
        receipt: Receipt,
        now: Instant,
    ) -> Result<Option<Receipt>, TooManyRemovals> {
        self.mesh_mut().drain(drain, timeout, id.0, now)?;
        self.changes.insert(id, Change::Drain(receipt));
        self.effects.push_back(Effect::Defer(id));
        Ok(None)
    }

    /// Finds out what a manifest changes, and applies it to exactly this version of the registry.
    fn compare(
        &mut self,
        id: RequestId,
        arguments: Arguments<'_>,
    ) -> Result<Option<Receipt>, ServiceError> {
        let prune = if arguments.flag("prune")? { Prune::Yes } else { Prune::No };
        let is_dry_run = arguments.flag("dry_run")?;
        let registry = self.mesh().registry();
        // An empty body is what curl sends for a file that is missing.
        if prune == Prune::Yes && arguments.body().trim_ascii().is_empty() {
            return Err(invalid("the body is empty; to delete everything, send {}"));
        }
        let manifest = Manifest::parse(arguments.body()).map_err(invalid)?;
        let difference = registry.diff(&manifest, prune).map_err(explain)?;
        let version = registry.version();
        if is_dry_run || difference.changes.is_empty() {
            return Ok(Some(Receipt::new(version, Some("unchanged")).with_difference(difference)));
        }
        let command = Command::ApplyManifest { manifest, prune, expected_version: Some(version) };
        self.propose(id, command.encode(), Change::Manifest(difference));
        Ok(None)
    }

    pub(super) fn handle_renewed(&mut self, id: RequestId, renewal: Renewal) {
        let Some(Change::Renewal(command)) = self.changes.remove(&id) else { return };
        let result = match renewal {
            Renewal::Renewed => Ok(Receipt::new(self.mesh().registry().version(), Some("renewed"))),
            Renewal::Lapsed => return self.propose(id, command, Change::Command),
            Renewal::Failed => Err(ServiceError::new(
                ErrorCode::Unknown,
                "no leader has answered: it may or may not be renewed",
            )),
        };
        self.finish_change(id, result);
    }

    pub(super) fn handle_drained(&mut self, id: RequestId, verdict: Verdict) {
        if let Some(Change::Drain(receipt)) = self.changes.remove(&id) {
            self.finish_change(id, Ok(receipt.with_verdict(verdict)));
        }
    }
}
