//! Clients whose certificates come from an authority that the owner trusts.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use acl::{Policy, Transport};
use crypto::Digest;
use security::State;
use tls::{Certificate, Session, Voucher};

/// The authorities for clients, in the forms that handshakes need.
#[derive(Debug, Default)]
pub(super) struct ClientAuthorities {
    pub(super) certificates: Arc<[Certificate]>,
    /// Invariant: those of `certificates`.
    fingerprints: Vec<Digest>,
}

impl ClientAuthorities {
    /// Follows the replicated state. Returns whether the authorities have changed.
    pub(super) fn follow(&mut self, state: &State) -> bool {
        let is_changed = !state.additions.client_anchors().eq(self.certificates.iter());
        if is_changed {
            self.certificates = state.additions.client_anchors().cloned().collect();
            self.fingerprints = self.certificates.iter().map(Certificate::fingerprint).collect();
        }
        is_changed
    }

    /// Lets a new session check its client's certificate at this date, in seconds since 1970.
    pub(super) fn prepare(&self, session: &mut Session, date: u64) {
        if self.certificates.is_empty() {
            return;
        }
        // The check of a chain ignores the dates of its authority.
        let is_current = |it: &&Certificate| it.validity().is_some_and(|it| date <= *it.end());
        let anchors = match self.certificates.iter().all(|it| is_current(&it)) {
            true => self.certificates.clone(),
            false => self.certificates.iter().filter(is_current).cloned().collect(),
        };
        session.trust([anchors].into(), date);
    }

    /// Whether the authority that has vouched for the client of a session is no longer trusted.
    pub(super) fn disown(&self, session: &Session) -> bool {
        matches!(session.voucher(), Some(Ok(it)) if !self.fingerprints.contains(&it.authority))
    }
}

/// The line of the log if a certificate was checked against the authorities, and logs in no user.
pub(super) fn complaint(
    session: &Session,
    transport: Transport,
    policy: &Policy,
) -> Option<String> {
    let verdict =
        session.voucher().filter(|_| policy.authenticate_transport(transport).is_none())?;
    let cause = match verdict {
        Ok(Voucher { name: Some(name), .. }) => {
            format!("the user '{}' does not exist, is off, or is built in", name.escape_debug())
        }
        Ok(Voucher { name: None, .. }) => "its subject needs exactly one common name".into(),
        Err(error) => format!("{error}"),
    };
    Some(format!("the certificate of {} logs in no user: {cause}", transport.address?))
}
