//! Reports. None shows a secret, or the hash of a password.

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use acl::{Credential, User};
use base::Instant;
use crypto::SealingKey;
use security::OutsideAuthority;
use service::query::number;
use service::{ErrorCode, Response, ServiceError};
use shell::{Listing, Record, Report, Value};

use crate::changes::{hash_in, text};
use crate::operation::{Query, Request};
use crate::refusals::{permission_of, reason_of};
use crate::{NO_KEY, Security};

const SECONDS_PER_DAY: u64 = 86_400;

impl Security {
    pub(crate) fn query(
        &mut self,
        query: Query,
        request: &Request,
        now: Instant,
    ) -> Result<Response, ServiceError> {
        let state = &self.state;
        let first = request.arguments.first().cloned().unwrap_or_default();
        let listing = match query {
            Query::Status => return Ok(self.status().into()),
            Query::FrontDoor => return Ok(self.show_door().into()),
            Query::Acme => return Ok(self.show_acme(now).into()),
            Query::Authority => {
                let pem: String =
                    self.issuer()?.anchors().iter().map(tls::Certificate::to_pem).collect();
                return Ok(Response::Data(pem.trim_end().to_string().into()));
            }
            Query::BackupSignature => {
                return self.sign_backup(request.arguments.last().unwrap_or(&first));
            }
            Query::Users => users(state.policy.users().iter().map(|it| &**it)),
            Query::User => match state.policy.named(&text(&first)) {
                Some(user) => {
                    return Ok(Record::default()
                        .with("name", Value::text(&user.name))
                        .with("rules", rules(user))
                        .into());
                }
                None => return Ok(Response::Nothing("no such user")),
            },
            Query::Secrets => Listing::of(&state.secrets)
                .column("name", |it| Value::text(&it.name))
                .column("bytes", |it| it.bytes())
                .build(),
            Query::Certificates => Listing::of(&state.certificates)
                .column("name", |it| Value::text(&it.name))
                .column("hosts", |it| {
                    let addresses = state.addresses_of(it).into_iter().map(|it| it.to_string());
                    Value::text(Vec::from_iter(it.hosts().chain(addresses)).join(" "))
                })
                .column("expires_unix_seconds", |it| it.expires())
                .column("days_left", |it| {
                    it.expires().saturating_sub(self.unix_seconds(now)) / SECONDS_PER_DAY
                })
                .build(),
            Query::HostNames => Listing::of(&state.additions.host_names)
                .column("name", |it| Value::text(it))
                .build(),
            Query::ClientAuthorities => self.authorities(&state.additions.client_authorities, now),
            Query::ServerAuthorities => self.authorities(&state.additions.server_authorities, now),
            Query::Audit => self.audit(number("after", &first, 0..=u64::MAX)?.unwrap_or(0)),
            Query::Refusals => self.refusals(now),
        };
        Ok(Response::Report(Report::Listing(listing)))
    }

    /// Signs the hash of a backup, under the master key that opens all its secrets.
    fn sign_backup(&self, body: &[u8]) -> Result<Response, ServiceError> {
        let keys = self.sealing_key().ok_or(NO_KEY)?;
        if self.state.stale_count(keys) > 0 {
            let text = "the master key is being replaced; try again in a moment";
            return Err(ServiceError::new(ErrorCode::Conflict, text));
        }
        let key = self.state.authorities.sealer(keys);
        let signature = security::backup_signer(key).sign_message(&hash_in(body)?.0);
        Ok(Record::default()
            .with("master_key", Value::text(key.name()))
            .with("signature", Value::text(hex::encode(signature.0)))
            .into())
    }

    fn status(&self) -> Record {
        let state = &self.state;
        let security::Head { number: records, hash } = state.trail.head();
        let security::Anchor { number: anchored, position } = state.trail.anchor;
        let key = self.sealing_key();
        let names = |key: &SealingKey| {
            Vec::from_iter(key.generations().map(|it| it.name().to_string())).join(" ")
        };
        Record::default()
            .with("is_locked", state.policy.is_locked())
            .with("has_key", self.keys.is_some())
            .with("master_keys", key.map(|it| Value::text(names(it))))
            .with(
                "master_key_in_use",
                key.map(|it| Value::text(state.authorities.sealer(it).name())),
            )
            .with("is_master_key_replaced", state.authorities.current.key.is_some())
            .with("left_to_reseal", key.map_or(0, |it| state.stale_count(it)))
            .with("is_rotating", state.authorities.previous.is_some())
            .with("is_token_rotating", self.previous_token().is_some())
            .with("backup_unix_ms", state.backed_up_at_ms)
            .with("users", state.policy.users().len())
            .with("secrets", state.secrets.len())
            .with("certificates", state.certificates.len())
            .with("audit_records", records)
            .with("audit_hash", Value::text(hash))
            .with("anchored_record", (anchored > 0).then_some(anchored))
            .with("anchor_position", (anchored > 0).then_some(position))
    }

    fn authorities(&self, all: &[Arc<OutsideAuthority>], now: Instant) -> Listing {
        Listing::of(all)
            .column("name", |it| Value::text(&it.name))
            .column("subjects", |it| {
                let names = it.certificates.iter().map(|it| it.common_name().unwrap_or("?"));
                Value::text(Vec::from_iter(names).join(", "))
            })
            .column("expires_unix_seconds", |it| it.expires())
            .column("days_left", |it| {
                it.expires().saturating_sub(self.unix_seconds(now)) / SECONDS_PER_DAY
            })
            .build()
    }

    fn audit(&self, after: u64) -> Listing {
        Listing::of(self.state.trail.records.iter().filter(|it| it.number > after))
            .column("number", |it| it.number)
            .column("unix_ms", |it| it.unix_ms)
            .column("actor", |it| Value::text(&it.actor))
            .column("text", |it| Value::text(&it.text))
            .column("hash", |it| Value::text(it.hash))
            .build()
    }

    fn refusals(&self, now: Instant) -> Listing {
        let given = |text: &str| (!text.is_empty()).then(|| Value::text(text));
        Listing::of(&self.refusals.latest)
            .column("seconds_ago", |it| now.since(it.last_at).as_millis() / 1_000)
            .column("count", |it| it.count)
            .column("address", |it| it.refusal.address.map(Value::text))
            .column("user", |it| given(&it.refusal.user))
            .column("reason", |it| reason_of(&it.refusal))
            .column("permission", |it| given(permission_of(&it.refusal)))
            .build()
    }
}

fn users<'a>(all: impl Iterator<Item = &'a User>) -> Listing {
    let count = |user: &User, is_it: fn(&Credential) -> bool| {
        user.credentials.iter().filter(|it| is_it(&it.credential)).count()
    };
    Listing::of(all)
        .column("name", |user| Value::text(&user.name))
        .column("is_enabled", |user| user.is_enabled)
        .column("passwords", |user| {
            count(user, |it| matches!(it, Credential::Password(_) | Credential::Token))
        })
        .column("certificates", |user| count(user, |it| matches!(it, Credential::Certificate(_))))
        .column("rules", |user| rules(user))
        .build()
}

/// The user's rules that are about rights, and `nopass`.
fn rules(user: &User) -> Value {
    let open = user.login_of(Credential::Nothing).map(|_| acl::Rule::Add(Credential::Nothing));
    Value::text(
        Vec::from_iter(open.iter().chain(&user.rights.rules()).map(ToString::to_string)).join(" "),
    )
}
