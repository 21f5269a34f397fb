//! `host-name`: further names and addresses in the certificates that the cluster issues to its nodes.

use base::Host;
use operations::Target;

use super::stores::Action;
use super::{Outcome, Session, subject, table};

const PATH: &str = "/v1/host-names";

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// list (default), set or remove
    action: Option<Action>,
    /// A host name or an IPv4 address
    #[arg(value_name = "NAME", value_parser = parse_host)]
    subject: Option<String>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

fn parse_host(text: &str) -> Result<String, &'static str> {
    let host = Host::parse(text).map(|it| it.to_string());
    host.ok_or("expected a host name without wildcards, or an IPv4 address")
}

impl Request {
    pub(super) fn run(&self, target: &Target) -> anyhow::Result<()> {
        let action = self.action.unwrap_or(Action::List);
        let name = subject(self.subject.as_deref(), action == Action::List)?;
        let session = Session::connect(target)?;
        let change = |method, done| {
            let report = session.change(method, &format!("{PATH}/{name}"), &[])?;
            anyhow::Ok(Outcome::new(report, format!("{done} host name '{name}'")))
        };
        let outcome = match action {
            Action::List => {
                let listing = session.get(PATH)?;
                let text = table(&listing, &["name"]);
                Outcome::new(listing, text)
            }
            Action::Set => change("PUT", "set")?,
            Action::Remove => change("DELETE", "removed")?,
        };
        outcome.print(self.is_json)
    }
}
