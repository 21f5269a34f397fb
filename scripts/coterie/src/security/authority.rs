//! `ca`.

use launcher::cluster::trust;
use launcher::script;
use serde_json::json;

use super::{Cluster, print};

#[derive(Debug, clap::Args)]
pub(crate) struct Request {
    /// show (default), rotate or retire
    action: Option<Action>,
    /// Print the result as JSON
    #[arg(long = "json")]
    is_json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(super) enum Action {
    Show,
    Rotate,
    Retire,
}

pub(super) const ROTATION: &str = "/v1/security/rotation";

impl Request {
    pub(super) fn run(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let [show, retire] = ["ca", "ca retire"].map(script::on_this_cluster);
        let method = match self.action {
            Some(Action::Rotate) => "PUT",
            Some(Action::Retire) => "DELETE",
            None | Some(Action::Show) => {
                let pem = trust::to_pem(&cluster.anchors);
                let hashes =
                    Vec::from_iter(cluster.anchors.iter().map(|it| it.fingerprint().to_string()));
                return print(self.is_json, &json!({ "pem": pem, "sha256": hashes }), &pem);
            }
        };
        let report = cluster.change(method, ROTATION, &[])?;
        cluster.follow_authority()?;
        let next = format!("give all clients what '{show}' prints, and then run '{retire}'");
        let text = match (method, report["result"] == "changed") {
            ("PUT", true) => format!("a new authority issues the certificates; {next}"),
            ("PUT", false) => format!("a rotation is in progress already; {next}"),
            (_, true) => {
                format!("the old authority is retired; clients need only what '{show}' prints now")
            }
            (_, false) => "no rotation is in progress".into(),
        };
        print(self.is_json, &report, &text)
    }
}
