//! The commands that requests stand for. Passwords are hashed and secrets sealed before they reach the log.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use acl::{Login, Rule};
use base::{Host, Instant, NodeId};
use bytes::Bytes;
use crypto::{Digest, LinkKey, SealingKey};
use security::{
    AcmeChange, Action, Origin, OutsideAuthority, OwnCertificate, Refused, SECRET_MAX_BYTES, Secret,
};
use service::{ErrorCode, Response, ServiceError, invalid};
use shell::{Record, Value};
use tls::{Certificate, Invalid, Key};

use crate::front_door::{parse_door, parse_host};
use crate::operation::{ONLY_NEW, Request, Update};
use crate::{Keys, NO_KEY, Security, numbers};

/// An error quotes so much of an invalid rule.
const SHOWN_RULE_MAX_BYTES: usize = 128;
/// A longer file is probably a bundle of public authorities, from which anybody gets certificates.
const AUTHORITY_CERTIFICATES_MAX: usize = 8;
const IN_CLEAR: &str =
    "the serial line is logged, so give the password as #HASH, with its SHA-256 hash";
const STILL_NEEDED: ServiceError = ServiceError::new(
    ErrorCode::Conflict,
    "the authority, a secret or a certificate still needs a master key that the new key lacks",
);
const NO_DIRECTORY: ServiceError = ServiceError::new(
    ErrorCode::Conflict,
    "no authority is set; name its directory with 'coterie acme set' first",
);
const OLD_TOKEN: ServiceError = ServiceError::new(
    ErrorCode::Conflict,
    "this request has the old token, and would lock you out; send it with the new token",
);

impl Security {
    /// The login of the token that is being replaced, if one is.
    pub(crate) fn previous_token(&self) -> Option<Login> {
        self.state.policy.tokens().previous_login(self.token)
    }

    /// The next key of this node, which must open all that the present one does.
    pub(crate) fn link_key(&self, file: &[u8]) -> Result<LinkKey, ServiceError> {
        let present = self.sealing_key().ok_or(NO_KEY)?;
        let key = LinkKey::take((self.cluster, self.id), &mut file.to_vec()).map_err(invalid)?;
        if self.state.can_change(present, &key.sealing) { Ok(key) } else { Err(STILL_NEEDED) }
    }

    /// The change that a request asks for.
    pub(crate) fn action_of(
        &mut self,
        update: Update,
        request: &Request,
        now: Instant,
    ) -> Result<Action, ServiceError> {
        let Request { arguments, caller, .. } = request;
        let name = arguments.first().map(text).unwrap_or_default();
        let rest = arguments.get(1..).unwrap_or_default();
        let body = rest.first().map_or(&[][..], |body| body);
        let authorities = &self.state.authorities;
        // The master key in use. Only some updates fail without it.
        let key = self.keys.as_ref().map(|keys| authorities.sealer(&keys.sealing)).ok_or(NO_KEY);
        Ok(match update {
            Update::ShellSetUser
                if caller.grant.login == Login::SYSTEM && rest.iter().any(has_password) =>
            {
                return Err(invalid(IN_CLEAR));
            }
            Update::ShellSetUser | Update::PostUser | Update::AclSetUser => {
                Action::SetUser { name, rules: rules(rest)? }
            }
            Update::PutUser => {
                let rules = [Vec::from([Rule::Reset]), rules(&rest[1..])?].concat();
                if body == ONLY_NEW.as_bytes() {
                    Action::AddUser { name, rules }
                } else {
                    Action::SetUser { name, rules }
                }
            }
            Update::DeleteUser => Action::DeleteUsers(Vec::from([name])),
            Update::AclDeleteUsers => Action::DeleteUsers(arguments.iter().map(text).collect()),
            Update::Lock => key.map(|_| Action::Lock(true))?,
            Update::Unlock => Action::Lock(false),
            Update::Rotate => self.rotation(&name)?,
            Update::Retire => Action::Retire,
            Update::PutSecret if body.len() > SECRET_MAX_BYTES => {
                return Err(ServiceError::of(ErrorCode::TooLarge, Refused::TooLarge));
            }
            Update::PutSecret => {
                Action::PutSecret(Secret::seal(&name, body, key?, self.random.bytes()))
            }
            Update::DeleteSecret => Action::DeleteSecret(name),
            Update::PutCertificate => {
                let (chain, own_key) = read_certificate(body).map_err(invalid)?;
                let certificate =
                    OwnCertificate::seal(&name, chain, &own_key, key?, self.random.bytes());
                check_certificate(&certificate, self.unix_seconds(now)).map_err(invalid)?;
                put_certificate(certificate, self.chores.version())
            }
            Update::DeleteCertificate => Action::DeleteCertificate(name),
            Update::PutHostName => Action::AddHostName(host_name(&name)?),
            Update::DeleteHostName => Action::DeleteHostName(host_name(&name)?),
            Update::PutClientAuthority => {
                let certificates = read_authorities(body, self.unix_seconds(now))?;
                Action::PutClientAuthority(OutsideAuthority { name, certificates })
            }
            Update::DeleteClientAuthority => Action::DeleteClientAuthority(name),
            Update::PutServerAuthority => {
                let certificates = read_authorities(body, self.unix_seconds(now))?;
                Action::PutServerAuthority(OutsideAuthority { name, certificates })
            }
            Update::DeleteServerAuthority => Action::DeleteServerAuthority(name),
            Update::OpenFrontDoor => Action::SetFrontDoor(Some(key.and(parse_door(body))?)),
            Update::CloseFrontDoor => Action::SetFrontDoor(None),
            Update::PutAcmeAccount => {
                Action::Acme(AcmeChange::SetAccount(Some(self.parse_account(body)?)))
            }
            Update::DeleteAcmeAccount => Action::Acme(AcmeChange::SetAccount(None)),
            Update::PutAcmeHost if self.state.additions.acme.account.is_none() => {
                return Err(NO_DIRECTORY);
            }
            Update::PutAcmeHost => Action::Acme(AcmeChange::AddHost(parse_host(&name)?)),
            Update::RenewAcmeHost => Action::Acme(AcmeChange::Renew(parse_host(&name)?)),
            Update::DeleteAcmeHost => Action::Acme(AcmeChange::DeleteHost(parse_host(&name)?)),
            Update::RotateToken => {
                Action::RotateToken { new: hash_in(body)?, configured: self.token }
            }
            Update::RetireToken if self.previous_token() == Some(caller.grant.login) => {
                return Err(OLD_TOKEN);
            }
            Update::RetireToken => Action::RetireToken,
            Update::BackedUp => Action::BackedUp,
        })
    }

    /// The change to a new authority, under the master key with this name. An empty name keeps the key.
    fn rotation(&mut self, key_name: &str) -> Result<Action, ServiceError> {
        let Keys { sealing, .. } = self.keys.as_ref().ok_or(NO_KEY)?;
        let named =
            sealing.generations().map(SealingKey::name).find(|it| it.to_string() == key_name);
        if named.is_none() && !key_name.is_empty() {
            return Err(invalid("key: this node has no master key with that name"));
        }
        let authorities = &self.state.authorities;
        let origin =
            Origin { salt: Digest(self.random.bytes()), key: named.or(authorities.current.key) };
        Ok(Action::Rotate { origin, domain: authorities.domain(authorities.sealer(sealing)) })
    }
}

pub(crate) fn text(word: &Bytes) -> String {
    String::from_utf8_lossy(word).into_owned()
}

/// The hash that is the body of a request.
pub(crate) fn hash_in(body: &[u8]) -> Result<Digest, ServiceError> {
    let hash = hex::FromHex::from_hex(body.trim_ascii()).map(Digest);
    hash.map_err(|_| invalid("expected a SHA-256 hash in 64 hexadecimal digits"))
}

/// Whether a rule adds or removes a password that is given in the clear.
fn has_password(word: &Bytes) -> bool {
    matches!(word.first(), Some(b'>' | b'<'))
}

fn rules(words: &[Bytes]) -> Result<Vec<Rule>, ServiceError> {
    // The commands of other services have a dot, and this service does not know them.
    let is_command = |name: &str| {
        name == "acl"
            || name.contains('.')
            || kvproto::command::find(name.as_bytes(), &[]).is_some()
    };
    let parse = |word: &Bytes| {
        Rule::parse(word, &is_command).map_err(|error| {
            let shown = text(&word.slice(..word.len().min(SHOWN_RULE_MAX_BYTES)));
            invalid(format_args!(
                "Error in ACL SETUSER modifier '{}': {error}",
                shown.escape_debug()
            ))
        })
    };
    words.iter().map(parse).collect()
}

/// A host name in lower case, or an address.
fn host_name(text: &str) -> Result<String, ServiceError> {
    let host = Host::parse(text).map(|it| it.to_string());
    host.ok_or_else(|| invalid("expected a host name without wildcards, or an IPv4 address"))
}

fn read_certificate(pem: &[u8]) -> Result<(Vec<Certificate>, Key), Invalid> {
    let chain = Certificate::parse_all(pem)?;
    let key = Key::parse(pem)?;
    if chain[0].has_key(&key) { Ok((chain, key)) } else { Err(Invalid::Mismatch) }
}

fn check_certificate(certificate: &OwnCertificate, unix_seconds: u64) -> Result<(), &'static str> {
    if certificate.hosts().next().is_none() && certificate.addresses().is_empty() {
        Err(
            "the certificate has no DNS name and no IPv4 address among its subject's alternative names",
        )
    } else {
        check_dates(&certificate.chain, unix_seconds)
    }
}

pub(crate) fn check_dates(all: &[Certificate], unix_seconds: u64) -> Result<(), &'static str> {
    let is_valid = |it: &Certificate| {
        it.validity().is_some_and(|validity| is_current(&validity, unix_seconds))
    };
    if all.iter().all(is_valid) {
        Ok(())
    } else {
        Err("a certificate has expired, or is not valid yet, by the date of the cluster")
    }
}

fn read_authorities(pem: &[u8], unix_seconds: u64) -> Result<Vec<Certificate>, ServiceError> {
    let all = Certificate::parse_all(pem).map_err(invalid)?;
    if all.len() > AUTHORITY_CERTIFICATES_MAX {
        return Err(invalid(format_args!(
            "an authority has at most {AUTHORITY_CERTIFICATES_MAX} certificates"
        )));
    }
    all.iter().try_for_each(Certificate::check_authority).map_err(invalid)?;
    check_dates(&all, unix_seconds).map_err(invalid)?;
    Ok(all)
}

/// The change that sets a certificate in a cluster of this version. Until an upgrade is finished, the owner
/// can still renew a certificate that has both host names and addresses.
fn put_certificate(certificate: OwnCertificate, version: u32) -> Action {
    let is_old = (security::VERSION..security::CERTIFICATES_VERSION).contains(&version);
    if certificate.addresses().is_empty() || is_old && certificate.hosts().next().is_some() {
        Action::PutCertificate(certificate)
    } else {
        Action::PutCertificateForAddresses(certificate)
    }
}

/// Whether a certificate is valid at this date. One that was made a moment ago begins after the cluster's
/// date, which comes from clocks that show whole seconds and need not agree with the issuer's.
fn is_current(validity: &RangeInclusive<u64>, unix_seconds: u64) -> bool {
    const CLOCK_SKEW_MAX_S: u64 = 300;
    validity.start().saturating_sub(CLOCK_SKEW_MAX_S) <= unix_seconds
        && unix_seconds <= *validity.end()
}

/// An update that was applied.
#[derive(Clone, Copy)]
pub(crate) struct Applied {
    pub(crate) update: Update,
    /// The number of items that the update has changed.
    pub(crate) count: u32,
}

/// The response to an update that these nodes may not have applied yet.
pub(crate) fn response(Applied { update, count }: Applied, unconfirmed: &[NodeId]) -> Response {
    match (update, count) {
        (Update::AclSetUser, _) => Response::DONE,
        (Update::AclDeleteUsers, _) => Response::Integer(count.into()),
        (Update::DeleteUser, 0) => Response::error(ErrorCode::Absent, "no such user"),
        (Update::DeleteSecret, 0) => Response::error(ErrorCode::Absent, "no such secret"),
        (Update::DeleteCertificate, 0) => Response::error(ErrorCode::Absent, "no such certificate"),
        (Update::DeleteHostName | Update::RenewAcmeHost | Update::DeleteAcmeHost, 0) => {
            Response::error(ErrorCode::Absent, "no such host name")
        }
        (Update::DeleteClientAuthority | Update::DeleteServerAuthority, 0) => {
            Response::error(ErrorCode::Absent, "no such authority")
        }
        (Update::BackedUp, _) => receipt("changed", unconfirmed),
        (_, 0) => receipt("unchanged", unconfirmed),
        _ => receipt("changed", unconfirmed),
    }
}

/// The usual response to a change.
pub(crate) fn receipt(result: &'static str, unconfirmed: &[NodeId]) -> Response {
    let unconfirmed = (!unconfirmed.is_empty()).then(|| Value::text(numbers(unconfirmed)));
    Record::default().with("result", result).with("unconfirmed_nodes", unconfirmed).into()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_certificate_may_begin_in_a_moment_but_not_have_ended() {
        let is_current = |now| super::is_current(&(1_000..=2_000), now);
        assert_eq!([699, 700, 999, 2_000, 2_001].map(is_current), [false, true, true, true, false]);
    }
}
