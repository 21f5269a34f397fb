//! `acme`: the certificates that the cluster orders and renews itself.

use std::time::Duration;

use anyhow::{bail, ensure};
use hostkit::clock;
use hostkit::program::UsageError;
use operations::Target;
use serde_json::{Value, json};

use super::{Outcome, Session, rows, subject, table};

const PATH: &str = "/v1/acme";
/// `add` and `renew` wait this long for the order.
const WAIT_MAX: Duration = Duration::from_secs(120);
const POLL_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// list (default), set, unset, add, renew or remove
    action: Option<Action>,
    /// For 'set', the URL of the authority's directory; otherwise a host name
    #[arg(value_name = "NAME")]
    subject: Option<String>,
    /// For 'set': where the authority may send notices
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// For 'set': accept the authority's terms of service
    #[arg(long)]
    agree_terms: bool,
    /// For 'add' and 'renew': do not wait for the certificate
    #[arg(long)]
    no_wait: bool,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Action {
    List,
    Set,
    Unset,
    Add,
    Renew,
    Remove,
}

impl Request {
    pub(super) fn run(&self, target: &Target) -> anyhow::Result<()> {
        let action = self.action.unwrap_or(Action::List);
        let name = self.check(action)?;
        let session = Session::connect(target)?;
        let of_host = format!("{PATH}/hosts/{name}");
        let outcome = match action {
            Action::List => list(session.get(PATH)?),
            Action::Set => {
                let email = self.email.as_deref().unwrap_or_default();
                let body =
                    json!({ "directory": name, "email": email, "terms_agreed": true }).to_string();
                let text = format!(
                    "certificates come from {name}; order one with '{}'",
                    session.command("acme add HOST")
                );
                Outcome::new(session.change("PUT", PATH, body.as_bytes())?, text)
            }
            Action::Unset => Outcome::new(
                session.change("DELETE", PATH, &[])?,
                "the account is forgotten; no certificate is renewed",
            ),
            Action::Add | Action::Renew => {
                let report = session.change(
                    if action == Action::Add { "PUT" } else { "POST" },
                    &of_host,
                    &[],
                )?;
                match self.no_wait {
                    true => Outcome::new(
                        report,
                        format!("'{}' shows the result", session.command("acme")),
                    ),
                    false => await_order(&session, &name)?,
                }
            }
            Action::Remove => {
                let text = format!(
                    "{name} gets no more certificates; '{}' lists those that the cluster keeps",
                    session.command("certificate")
                );
                Outcome::new(session.change("DELETE", &of_host, &[])?, text)
            }
        };
        outcome.print(self.is_json)
    }

    /// Checks that the arguments fit the action, and returns its URL or host name.
    fn check(&self, action: Action) -> Result<String, UsageError> {
        let usage = |text: &str| Err(UsageError(text.into()));
        match action {
            Action::Set if !self.agree_terms => {
                usage("read the authority's terms of service, and accept them with --agree-terms")
            }
            Action::Set => subject(self.subject.as_deref(), false).map(String::from),
            _ if self.agree_terms || self.email.is_some() => {
                usage("only 'set' takes --email and --agree-terms")
            }
            Action::List | Action::Unset if self.subject.is_some() => {
                usage("this action takes no name")
            }
            Action::List | Action::Unset => Ok(String::new()),
            Action::Add | Action::Renew | Action::Remove => {
                match base::Host::parse(subject(self.subject.as_deref(), false)?) {
                    Some(base::Host::Name(name)) => Ok(name),
                    _ => usage(
                        "expected a host name without wildcards, such as shop.example.com; write an \
                         international name in Punycode, which starts with xn--",
                    ),
                }
            }
        }
    }
}

fn list(report: Value) -> Outcome {
    let mut text = format!("directory: {}\n", report["directory"].as_str().unwrap_or("none"));
    text +=
        &table(&report["hosts"], &["host", "state", "days_left", "next_order_seconds", "error"]);
    Outcome::new(report, text)
}

/// Waits until no order for a host name is due.
fn await_order(session: &Session, name: &str) -> anyhow::Result<Outcome> {
    let started = clock::now();
    loop {
        let report = session.get(PATH)?;
        let Some(host) = rows(&report["hosts"]).iter().find(|it| it["host"] == name) else {
            bail!("{name} was removed meanwhile");
        };
        match (host["next_order_seconds"].as_u64(), host["error"].as_str()) {
            (None, _) => bail!("no authority is set; see '{}'", session.command("acme --help")),
            (Some(0), _) => {}
            (Some(seconds), Some(error)) => bail!(
                "{}\nthe cluster tries again in {seconds} s, or at once after '{}'",
                error.replace(char::is_control, "?"),
                session.command(&format!("acme renew {name}"))
            ),
            (Some(_), None) => {
                return Ok(Outcome::new(
                    host.clone(),
                    format!("{name} has a certificate, which the cluster renews"),
                ));
            }
        }
        ensure!(
            clock::now() - started < WAIT_MAX,
            "the order goes on; '{}' shows its result",
            session.command("acme")
        );
        std::thread::sleep(POLL_EVERY);
    }
}
