//! What the cluster remembers about its certificates from ACME: the account, and when to order which.
//!
//! An order in progress is not in the state. Only its result is, so a new leader begins the order again, and
//! keeps to the same back-off.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::codec::{choice, record};
use crypto::Digest;

use crate::{OwnCertificate, Refused, Secret, State};

/// Maximum number of host names. Their certificates take about half of the room for certificates.
pub const ACME_HOSTS_MAX: usize = 16;
/// The reason for a failure is cut after so many bytes.
const ERROR_MAX_BYTES: usize = 320;
/// The wait after the first failure, in seconds. It is four times as long after each further one, which
/// allows five tries in the first hour. Let's Encrypt allows no more.
const BACKOFF_FIRST: u64 = 15;
const BACKOFF_MAX: u64 = 6 * 3_600;
/// An authority can ask for a wait of up to this many seconds.
const RETRY_AFTER_MAX: u64 = 24 * 3_600;

/// The account, and the host names that get certificates.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Acme {
    /// Without an account, nothing is ordered.
    pub account: Option<AcmeAccount>,
    /// Invariant: sorted by name, and at most [`ACME_HOSTS_MAX`].
    pub hosts: Vec<AcmeHost>,
}

record!(Acme { account, hosts });

/// The cluster's account with an authority.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AcmeAccount {
    /// The URL of the authority's directory.
    pub directory: String,
    /// The owner's email address; it may be empty.
    pub email: String,
    /// The hash of the public key, with which any node answers a challenge.
    pub thumbprint: String,
    /// The secret key.
    pub key: Secret,
}

record!(AcmeAccount { directory, email, thumbprint, key });

impl AcmeAccount {
    /// The name under which the key is sealed. No secret of a container can have it.
    pub const KEY_NAME: &str = "ACME account";
}

/// A host name that gets a certificate.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AcmeHost {
    /// The host name.
    pub name: String,
    /// Identifies the next order, so that only its first result counts.
    pub order: u32,
    /// When to order, in seconds since 1970.
    pub due: u64,
    /// The orders that have failed in a row.
    pub failures: u32,
    /// Why the last order has failed; empty if it has not.
    pub error: String,
}

record!(AcmeHost { name, order, due, failures, error });

impl AcmeHost {
    /// The name of its entry among the owner's certificates.
    pub fn certificate_name(&self) -> String {
        let hash = format!("{}", Digest::of(self.name.as_bytes()));
        format!("acme-{:.49}-{hash:.8}", self.name.replace('.', "-"))
    }

    fn schedule(&mut self, due: u64, failures: u32, error: &str) {
        let error = error[..error.floor_char_boundary(ERROR_MAX_BYTES)].into();
        *self = AcmeHost {
            name: core::mem::take(&mut self.name),
            order: self.order.wrapping_add(1),
            due,
            failures,
            error,
        };
    }
}

/// A change of [`Acme`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum AcmeChange {
    /// Sets the account, or removes it. With another directory, all certificates are ordered again.
    SetAccount(Option<AcmeAccount>),
    /// Adds a host name.
    AddHost(String),
    /// Makes the order for a host name due now.
    Renew(String),
    /// Removes a host name. Its certificate stays.
    DeleteHost(String),
    /// The order with this number has brought a certificate for the host.
    Issued { host: String, order: u32, certificate: OwnCertificate },
    /// The order with this number has failed, and the authority has asked for a wait of so many seconds.
    Failed { host: String, order: u32, error: String, retry_after: u64 },
}

choice!(AcmeChange {
    1 => SetAccount(account),
    2 => AddHost(name),
    3 => Renew(name),
    4 => DeleteHost(name),
    5 => Issued { host, order, certificate },
    6 => Failed { host, order, error, retry_after },
});

impl AcmeChange {
    /// The text for the audit trail.
    pub(crate) fn describe(&self) -> String {
        match self {
            AcmeChange::SetAccount(Some(account)) => {
                format!("set ACME directory {}", account.directory)
            }
            AcmeChange::SetAccount(None) => "delete the ACME account".into(),
            AcmeChange::AddHost(name) => format!("add ACME host {name}"),
            AcmeChange::Renew(name) => format!("renew ACME host {name}"),
            AcmeChange::DeleteHost(name) => format!("delete ACME host {name}"),
            AcmeChange::Issued { certificate, .. } => {
                format!("set certificate {}", certificate.name)
            }
            AcmeChange::Failed { .. } => String::new(),
        }
    }
}

impl Acme {
    /// The bytes that the reasons for failures may still take.
    pub(crate) fn reserved_bytes(&self) -> usize {
        self.hosts.iter().map(|it| ERROR_MAX_BYTES.saturating_sub(it.error.len())).sum()
    }

    fn set_account(&mut self, new: &Option<AcmeAccount>) -> bool {
        let old = core::mem::replace(&mut self.account, new.clone());
        let is_other =
            old.as_ref().zip(new.as_ref()).is_some_and(|(old, new)| old.directory != new.directory);
        for host in self.hosts.iter_mut().filter(|it| is_other || it.failures > 0 && old != *new) {
            host.schedule(0, 0, "");
        }
        old != *new
    }

    fn add_host(&mut self, name: &str) -> Result<bool, Refused> {
        match self.hosts.binary_search_by(|it| it.name.as_str().cmp(name)) {
            Ok(_) => return Ok(false),
            Err(_) if self.hosts.len() == ACME_HOSTS_MAX => {
                return Err(Refused::Conflict("ACME can have 16 host names; remove others first"));
            }
            Err(place) => {
                self.hosts.insert(place, AcmeHost { name: name.into(), ..AcmeHost::default() })
            }
        }
        Ok(true)
    }

    /// The host with this name, unless it waits for another order than the one with this number.
    fn host_mut(&mut self, name: &str, order: Option<u32>) -> Option<&mut AcmeHost> {
        self.hosts
            .iter_mut()
            .find(|it| it.name == name && order.is_none_or(|order| order == it.order))
    }
}

impl State {
    /// The certificate that a host name has got from ACME.
    pub fn certificate_of(&self, host: &AcmeHost) -> Option<&OwnCertificate> {
        let name = host.certificate_name();
        self.certificates.iter().find(|it| it.name == name).map(|it| &**it)
    }

    /// Whether the cluster renews this certificate by itself.
    pub fn renews(&self, certificate: &OwnCertificate) -> bool {
        let Acme { account, hosts } = &self.additions.acme;
        account.is_some() && hosts.iter().any(|host| host.certificate_name() == certificate.name)
    }

    /// When to order the certificate of a host, in seconds since 1970. One that was deleted is due at once.
    pub fn order_due(&self, host: &AcmeHost) -> u64 {
        if host.failures == 0 && self.certificate_of(host).is_none() { 0 } else { host.due }
    }

    /// Carries out a change at this date in seconds since 1970. Returns whether it belongs in the audit
    /// trail.
    pub(crate) fn change_acme(&mut self, change: &AcmeChange, date: u64) -> Result<bool, Refused> {
        let acme = &mut self.additions.acme;
        Ok(match change {
            AcmeChange::SetAccount(account) => acme.set_account(account),
            AcmeChange::AddHost(name) => acme.add_host(name)?,
            AcmeChange::Renew(name) => {
                acme.host_mut(name, None).map(|it| it.schedule(0, 0, "")).is_some()
            }
            AcmeChange::DeleteHost(name) => {
                acme.hosts.extract_if(.., |it| it.name == *name).count() > 0
            }
            AcmeChange::Issued { host, order, certificate } => {
                let Some(host) = acme.host_mut(host, Some(*order)) else { return Ok(false) };
                // A third of its time is left for the renewal.
                host.schedule(date + certificate.expires().saturating_sub(date) / 3 * 2, 0, "");
                self.put_certificate(certificate, false)?
            }
            AcmeChange::Failed { host, order, error, retry_after } => {
                if let Some(host) = acme.host_mut(host, Some(*order)) {
                    let backoff = (BACKOFF_FIRST << (2 * host.failures.min(8))).min(BACKOFF_MAX);
                    let wait = backoff.max(RETRY_AFTER_MAX.min(*retry_after));
                    host.schedule(date + wait, host.failures.saturating_add(1), error);
                }
                false
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use base::codec::Codec;
    use crypto::SealingKey;
    use tls::{Authority, Key};

    use super::*;
    use crate::{Action, Change};

    const HOST: &str = "shop.example.com";

    fn apply(state: &mut State, change: AcmeChange, date: u64) -> Result<usize, Refused> {
        let change = Change { actor: "a".into(), action: Action::Acme(change) };
        let result = state.apply(&Change::from_bytes(&change.to_bytes()).unwrap(), date * 1_000);
        assert_eq!(State::restore(&state.save()).as_ref(), Ok(&*state));
        result
    }

    fn failed(order: u32, retry_after: u64) -> AcmeChange {
        AcmeChange::Failed { host: HOST.into(), order, error: "é".repeat(500), retry_after }
    }

    #[test]
    fn failures_back_off_and_a_certificate_is_renewed_with_a_third_of_its_time_left() {
        let state = &mut State::default();
        apply(state, AcmeChange::AddHost(HOST.into()), 0).unwrap();
        let due = |state: &State| state.order_due(&state.additions.acme.hosts[0]);
        let waits = Vec::from_iter((0..8).map(|order| {
            // The second result of an order is ignored.
            (0..2).for_each(|_| assert_eq!(apply(state, failed(order, 0), 0), Ok(0)));
            due(state)
        }));
        assert_eq!(waits, [15, 60, 240, 960, 3_840, 15_360, BACKOFF_MAX, BACKOFF_MAX]);
        apply(state, failed(8, u64::MAX), 0).unwrap();
        assert_eq!((due(state), state.additions.acme.reserved_bytes()), (RETRY_AFTER_MAX, 0));

        let (key, name) =
            (Key::of_secret([1; 32]), state.additions.acme.hosts[0].certificate_name());
        let chain = vec![Authority::new(key.clone()).issue(&key, &[], &(0..=1_900))];
        let certificate =
            OwnCertificate::seal(&name, chain, &key, &SealingKey::new([2; 32]), [3; 32]);
        let issued = |order| AcmeChange::Issued {
            host: HOST.into(),
            order,
            certificate: certificate.clone(),
        };
        assert_eq!([8, 9].map(|order| apply(state, issued(order), 1_000)), [Ok(0), Ok(1)]);
        assert_eq!((due(state), &*state.additions.acme.hosts[0].error), (1_600, ""));
        state.certificates.clear();
        assert_eq!(due(state), 0);
    }

    #[test]
    fn there_are_sixteen_hosts_whose_certificates_have_valid_names() {
        let state = &mut State::default();
        for number in 0..=ACME_HOSTS_MAX {
            let result =
                apply(state, AcmeChange::AddHost(format!("{}{number}.a", "abc.".repeat(60))), 0);
            assert_eq!(result.is_ok(), number < ACME_HOSTS_MAX);
        }
        let mut names =
            Vec::from_iter(state.additions.acme.hosts.iter().map(AcmeHost::certificate_name));
        names.dedup();
        assert_eq!(
            names.iter().filter(|it| it.parse::<base::Name>().is_ok()).count(),
            ACME_HOSTS_MAX
        );
    }

    #[test]
    fn the_key_of_the_account_follows_the_master_key() {
        let state = &mut State::default();
        let key = Secret::seal(AcmeAccount::KEY_NAME, b"key", &SealingKey::new([1; 32]), [2; 32]);
        let (directory, email, thumbprint) = Default::default();
        apply(
            state,
            AcmeChange::SetAccount(Some(AcmeAccount { directory, email, thumbprint, key })),
            0,
        )
        .unwrap();
        assert_eq!([1, 2].map(|it| state.is_opened_by(&SealingKey::new([it; 32]))), [true, false]);
    }
}
