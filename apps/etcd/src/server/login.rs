//! Finds the user of a call.
//!
//! A token is the name and the password, as in HTTP's basic authentication. So every node knows it without a
//! log entry, and it ends with the password.

use alloc::string::String;
use alloc::vec::Vec;

use acl::{Caller, Login, Policy, Transport};
use base::{Duration, Instant};
use base64ct::{Base64, Encoding};
use etcdapi::authenticate_request::{NAME, PASSWORD};
use http1::RequestHead;

use super::host::{Facts, Host};
use crate::error::Error;
use crate::request::Fields;

const TOKEN_MAX_BYTES: usize = 1024;
/// How long a connection may use the result of checking its token.
const REMEMBERED: Duration = Duration::from_secs(5);
/// How many colons of a token are tried as the end of the name.
const COLONS_MAX: usize = 8;

struct CheckedToken {
    token: Vec<u8>,
    caller: Caller,
    valid_until: Instant,
}

/// The last token of a connection, which is kept because checking a token takes a hash.
#[derive(Default)]
pub(super) struct LastLogin(Option<CheckedToken>);

impl LastLogin {
    /// The user of a call, according to its token or else to the client's certificate.
    pub(super) fn caller(
        &mut self,
        peer: Transport,
        head: &RequestHead,
        policy: &Policy,
        host: &mut dyn Host,
        now: Instant,
    ) -> Result<Caller, Error> {
        let token = head
            .fields
            .get("token")
            .or_else(|| head.fields.get("authorization"))
            .unwrap_or_default();
        let facts = host.facts();
        if let Some(CheckedToken { token: known, caller, valid_until }) = &self.0
            && known.iter().eq(token)
            && caller.grant.revision == policy.revision()
            && facts.sole_login.is_none()
            && now < *valid_until
        {
            return Ok(caller.clone());
        }
        let login = match token {
            [] => policy
                .authenticate_transport(peer)
                .or((!facts.needs_user).then_some(Login::ANONYMOUS))
                .ok_or(Error::NoUser),
            _ => login_of(token, policy, facts.token).ok_or(Error::InvalidToken),
        };
        Error::NoLeader.unless(facts.sole_login.is_none_or(|sole| login == Ok(sole)))?;
        let caller = policy.caller(login?).ok_or(Error::NoUser)?;
        host.note_login(peer, caller.grant.login);
        self.0 = Some(CheckedToken {
            token: token.into(),
            caller: caller.clone(),
            valid_until: now + REMEMBERED,
        });
        Ok(caller)
    }
}

/// Checks the token in a header field: either a bearer token, or one that [`authenticate`] has issued.
fn login_of(field: &[u8], policy: &Policy, owner: Option<crypto::Digest>) -> Option<Login> {
    if field.len() > "Bearer ".len() + TOKEN_MAX_BYTES {
        return None;
    }
    let token = field.rsplit(|byte| *byte == b' ').next()?;
    policy.authenticate_bearer(token, owner).or_else(|| {
        let text = Base64::decode_vec(str::from_utf8(token).ok()?).ok()?;
        // A name can have a colon, too.
        let mut colons = (0..text.len()).filter(|at| text[*at] == b':').take(COLONS_MAX);
        let login = colons.find_map(|at| policy.authenticate(&text[..at], &text[at + 1..], owner));
        login.filter(|it| *it != Login::ANONYMOUS)
    })
}

/// Whether clients can have users other than `default` and the owner.
pub(super) fn is_enabled(policy: &Policy, facts: &Facts) -> bool {
    policy.revision() > 0 || facts.needs_user
}

/// Returns the token for an `AuthenticateRequest`.
pub(super) fn authenticate(
    request: &Fields<'_>,
    policy: &Policy,
    facts: &Facts,
) -> Result<String, Error> {
    let name = request.bytes(NAME);
    let password = request.bytes(PASSWORD);
    // Base64 turns three bytes into four.
    Error::TooLarge.unless(name.len() + password.len() < TOKEN_MAX_BYTES / 4 * 3)?;
    match policy.authenticate(name, password, facts.token) {
        None if is_enabled(policy, facts) => Err(Error::WrongPassword),
        // Clients then go on without a token.
        None | Some(Login::ANONYMOUS) => Err(Error::NoAuthentication),
        Some(_) => Ok(Base64::encode_string(&[name, b":", password].concat())),
    }
}
