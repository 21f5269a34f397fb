//! The settings of the front door and of ACME, as requests give them and reports show them.

use alloc::string::String;

use base::{Host, Instant};
use security::{AcmeAccount, AcmeHost, FrontDoor, Secret};
use serde_json::Map;
use service::{ServiceError, invalid};
use shell::{Listing, Record, Value};
use tls::Key;

use crate::{NO_KEY, Security};

const SECONDS_PER_DAY: u64 = 86_400;

const EMAIL_MAX_BYTES: usize = 254;

type Object = Map<String, serde_json::Value>;

/// The fields of a body, which must all be known. An empty body has none.
fn object(body: &[u8], known: &[&str]) -> Result<Object, ServiceError> {
    match serde_json::from_slice(if body.trim_ascii().is_empty() { b"{}" } else { body }) {
        Ok(serde_json::Value::Object(fields))
            if fields.keys().all(|it| known.contains(&it.as_str())) =>
        {
            Ok(fields)
        }
        _ => Err(invalid(format_args!(
            "expected a JSON object with the fields {}",
            known.join(", ")
        ))),
    }
}

pub(crate) fn parse_door(body: &[u8]) -> Result<FrontDoor, ServiceError> {
    let fields = object(body, &["http_port", "https_port", "redirect_port"])?;
    let port = |name: &str, default| match fields.get(name) {
        Some(value) => value
            .as_u64()
            .and_then(|it| it.try_into().ok())
            .ok_or_else(|| invalid(format_args!("{name}: expected the number of a port"))),
        None => Ok(default),
    };
    Ok(FrontDoor {
        http_port: port("http_port", FrontDoor::USUAL.http_port)?,
        https_port: port("https_port", FrontDoor::USUAL.https_port)?,
        redirect_port: port("redirect_port", FrontDoor::USUAL.redirect_port)?,
    })
}

/// A host name for ACME, in lower case.
pub(crate) fn parse_host(text: &str) -> Result<String, ServiceError> {
    match Host::parse(text) {
        Some(Host::Name(name)) if name.contains('.') && base::Name::of_host(&name).is_ok() => {
            Ok(name)
        }
        _ => Err(invalid("expected a full host name without wildcards, such as shop.example.com")),
    }
}

impl Security {
    /// The account that a request asks for. It keeps its key.
    pub(crate) fn parse_account(&mut self, body: &[u8]) -> Result<AcmeAccount, ServiceError> {
        let fields = object(body, &["directory", "email", "terms_agreed"])?;
        let directory = fields.get("directory").and_then(|it| acme::Url::parse(it.as_str()?));
        let directory = directory
            .ok_or_else(|| invalid("directory: expected a URL that begins with https://"))?;
        let is_address = |it: &&str| {
            it.is_empty()
                || it.contains('@')
                    && it.len() <= EMAIL_MAX_BYTES
                    && it.bytes().all(|it| it.is_ascii_graphic())
        };
        let email = fields.get("email").map_or(Some(""), |it| it.as_str()).filter(is_address);
        let email =
            email.ok_or_else(|| invalid("email: expected an address such as ops@example.com"))?;
        if fields.get("terms_agreed").is_none_or(|it| *it != true) {
            return Err(invalid(
                "terms_agreed: must be true; an account accepts the authority's terms of service",
            ));
        }
        let (secret, random) = (self.random.bytes(), self.random.bytes());
        let sealing = self.sealing_key().ok_or(NO_KEY)?;
        let (thumbprint, key) = match &self.state.additions.acme.account {
            Some(old) if old.key.open(sealing).is_some() => {
                (old.thumbprint.clone(), old.key.clone())
            }
            _ => {
                let (key, sealer) =
                    (Key::of_secret(secret), self.state.authorities.sealer(sealing));
                (
                    acme::thumbprint(&key),
                    Secret::seal(AcmeAccount::KEY_NAME, &key.to_bytes(), sealer, random),
                )
            }
        };
        Ok(AcmeAccount {
            directory: directory.as_str().into(),
            email: email.into(),
            thumbprint,
            key,
        })
    }

    pub(crate) fn show_door(&self) -> Record {
        let door = self.state.additions.front_door;
        Record::default()
            .with("is_open", door.is_some())
            .with("http_port", door.map(|it| it.http_port))
            .with("https_port", door.map(|it| it.https_port))
            .with("redirect_port", door.map(|it| it.redirect_port))
    }

    pub(crate) fn show_acme(&self, now: Instant) -> Record {
        let (state, date) = (&self.state, self.unix_seconds(now));
        let account = state.additions.acme.account.as_ref();
        let expires = |host: &AcmeHost| state.certificate_of(host).map(|it| it.expires());
        let hosts = Listing::of(&state.additions.acme.hosts)
            .column("host", |it| Value::text(&it.name))
            .column("state", |it| match expires(it) {
                _ if it.failures > 0 => "failing",
                Some(expires) if expires < date => "expired",
                Some(_) => "valid",
                None => "pending",
            })
            .column("expires_unix_seconds", |it| expires(it))
            .column("days_left", |it| {
                expires(it).map(|it| it.saturating_sub(date) / SECONDS_PER_DAY)
            })
            .column("next_order_seconds", |it| {
                account.map(|_| state.order_due(it).saturating_sub(date))
            })
            .column("failures", |it| it.failures)
            .column("error", |it| (it.failures > 0).then(|| Value::text(&it.error)))
            .build();
        Record::default()
            .with("directory", account.map(|it| Value::text(&it.directory)))
            .with("email", account.map(|it| Value::text(&it.email)))
            .with("hosts", hosts)
    }
}
