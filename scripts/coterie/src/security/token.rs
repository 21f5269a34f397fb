//! `token`. The token is made here, and nodes only get its hash.

use anyhow::{Context, ensure};
use api::keys;
use crypto::Digest;
use hostkit::file;
use serde_json::json;

use super::authority::Action;
use super::{Outcome, Session};

const TOKEN: &str = "/v1/security/token";
/// In the cluster's folder: a token of which it is not known yet whether the cluster has it.
const PENDING: &str = "http-token.new";

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// show (default), to see whether a rotation is in progress; rotate; or retire
    action: Option<Action>,
    /// For 'rotate' during a rotation: revoke the newer token at once, for example because it is lost
    #[arg(long)]
    force: bool,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

impl Request {
    pub(super) fn run(&self, session: &Session) -> anyhow::Result<()> {
        let outcome = match self.action.unwrap_or(Action::Show) {
            Action::Show => show(session)?,
            Action::Rotate => rotate(session, self.force)?,
            Action::Retire => retire(session)?,
        };
        outcome.print(self.is_json)
    }
}

fn show(session: &Session) -> anyhow::Result<Outcome> {
    let is_rotating = session.get("/v1/security")?["is_token_rotating"] == true;
    let text = match is_rotating {
        true => format!(
            "the old token is still valid, so go on with '{}'",
            session.command("token retire")
        ),
        false => "the cluster has one token".into(),
    };
    Ok(Outcome::new(json!({ "is_rotating": is_rotating }), text))
}

fn rotate(session: &Session, force: bool) -> anyhow::Result<Outcome> {
    let cluster = session.cluster();
    let _lock = cluster.lock()?;
    ensure!(
        force || session.get("/v1/security")?["is_token_rotating"] != true,
        "a rotation is in progress; finish it with '{}'. If its new token is lost or has leaked, \
         add --force, which revokes that token at once",
        session.command("token retire")
    );
    let token = hex::encode(keys::new_secret()?);
    // The new token must be safe before the cluster has it.
    let pending = cluster.folder().join(PENDING);
    file::replace(&pending, format!("{token}\n").as_bytes(), file::PRIVATE)?;
    let hash = Digest::of(token.as_bytes()).to_string();
    let unknown =
        || format!("if the cluster has taken the new token, that is in {}", pending.display());
    let mut report = session.change("PUT", TOKEN, hash.as_bytes()).with_context(unknown)?;
    let path = cluster.store_token(&token).with_context(unknown)?;
    file::remove_if_present(&pending)?;
    report["file"] = json!(path.to_string_lossy());
    let text = format!(
        "the new token is in {}; replace your copies of the old one with it.\nThe old token is still valid. \
         To end that, run 'token retire' with the new token",
        path.display()
    );
    Ok(Outcome::new(report, text))
}

fn retire(session: &Session) -> anyhow::Result<Outcome> {
    let report = session.change("DELETE", TOKEN, &[])?;
    ensure!(
        report["unconfirmed_nodes"].is_null(),
        "those nodes accept the old token until they have caught up. Bring them back or remove them, and \
         repeat this command"
    );
    let text = if report["result"] == "changed" {
        "the old token is retired"
    } else {
        "only one token is valid"
    };
    Ok(Outcome::new(report, text))
}
