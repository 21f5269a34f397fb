//! `identity`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use base::notation::Unit;
use launcher::arguments::absolute_path;
use launcher::cluster::state::Folder;
use launcher::cluster::{absolute, trust};
use launcher::file;
use serde_json::json;

use super::{Cluster, print};
use crate::command_line::parse_name;

const RETRY_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The service
    #[arg(value_name = "NAME", value_parser = parse_name)]
    service: String,
    /// The folder for identity.pem and ca.pem (default: coterie-NAME)
    #[arg(long, value_name = "DIR", value_parser = absolute_path())]
    output: Option<PathBuf>,
    /// Keep running, and replace the files regularly
    #[arg(long)]
    watch: bool,
    /// The time between two renewals; all clients have a new authority after it
    #[arg(long, value_name = "SECONDS", default_value = "1h", requires = "watch")]
    #[arg(value_parser = parse_interval)]
    every: u64,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

/// An identity must outlast some failed renewals.
fn parse_interval(text: &str) -> Result<u64, String> {
    match Unit::SECONDS.parse(text)? {
        seconds @ 1..=43_200 => Ok(seconds),
        _ => Err("must be from 1 second to 12 hours".into()),
    }
}

impl Options {
    pub(super) fn run(&self, folder: &Folder) -> anyhow::Result<()> {
        let output = absolute(
            &self.output.clone().unwrap_or_else(|| format!("coterie-{}", self.service).into()),
        )?;
        let mut outcome = self.write(folder, &output);
        if outcome.is_err() || !self.watch {
            return outcome;
        }
        loop {
            let _ = outcome
                .as_ref()
                .inspect_err(|error| eprintln!("warning: the identity was not renewed: {error:#}"));
            std::thread::sleep(if outcome.is_ok() {
                Duration::from_secs(self.every)
            } else {
                RETRY_AFTER
            });
            outcome = self.write(folder, &output);
        }
    }

    /// The key is in the file of its certificate, so that a program never reads one without the other.
    fn write(&self, folder: &Folder, output: &std::path::Path) -> anyhow::Result<()> {
        let cluster = Cluster::connect(folder)?;
        let issued = cluster.change("POST", &format!("/v1/identities/{}", self.service), &[])?;
        let (uri, pem) = issued["uri"]
            .as_str()
            .zip(issued["pem"].as_str())
            .context("the answer has no identity")?;
        let [identity, authority] = ["identity.pem", "ca.pem"].map(|name| output.join(name));
        file::create_private_folder(output)
            .and_then(|()| {
                file::replace(&authority, trust::to_pem(&cluster.anchors).as_bytes(), file::PRIVATE)
            })
            .and_then(|()| file::replace(&identity, pem.as_bytes(), file::PRIVATE))
            .with_context(|| format!("{}", output.display()))?;
        let [file, ca] = [&identity, &authority].map(|it| it.to_string_lossy());
        let report = json!({ "uri": uri, "identity": file, "ca": ca });
        let advice = if self.watch { "" } else { "; --watch keeps renewing it" };
        print(
            self.is_json,
            &report,
            &format!("{} has the identity {uri} for 24 hours{advice}", identity.display()),
        )
    }
}
