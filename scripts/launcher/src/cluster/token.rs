//! The token that lets a browser change the cluster, and the link to the web console that contains it.
//!
//! The token is only in a file that its owner can read. Nodes get its hash, because everybody on the host can
//! see their command lines.

use std::fs;
use std::io::{ErrorKind, Write};
use std::path::Path;

use anyhow::Context;
use crypto::Digest;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::state::Description;
use super::{absolute, client, remote, status, upgrade};
use crate::{file, image, script};

/// The file with the token, in the cluster's folder.
pub const FILE: &str = "http-token";
/// The setting with the token's hash.
pub const HASH_SETTING: &str = "coterie.token_sha256";
/// What a token is.
pub(super) const RULE: &str = "a token of 16 to 256 letters, digits, '-', '.', '_' or '~'";

/// The option `--http`: which requests need the token.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Http {
    /// Changes by browsers, and the shell.
    #[default]
    Open,
    /// All but those for the health pages and the files of the console.
    Token,
}

impl Http {
    /// Checks that an image supports this choice.
    pub(super) fn check(self, image: &Path) -> anyhow::Result<Http> {
        let is_too_old = || image.exists() && !image::knows_setting(image, HASH_SETTING);
        anyhow::ensure!(
            self == Http::Open || !is_too_old(),
            "the image {} is too old for --http token; use a newer one, \
             or start the cluster with --http open",
            image.display()
        );
        Ok(self)
    }
}

/// The token of the cluster in this folder, if it has one that this user can read.
pub fn read(folder: &Path) -> Option<String> {
    let text = fs::read_to_string(folder.join(FILE)).ok()?;
    is_token(text.trim()).then(|| text.trim().into())
}

/// The token of the remote cluster, or of the one whose folder is the working directory.
pub fn current() -> Option<String> {
    remote::current()
        .map_or_else(|| read(Path::new(".")), |remote| remote.token().map(String::from))
}

/// Owners may put a token of their own into the file. It goes into a header field and a link as it is.
pub(super) fn is_token(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    (16..=256).contains(&text.len()) && text.bytes().all(is_plain)
}

/// Gives the cluster in this folder a token, unless it has one.
///
/// # Errors
/// If the file cannot be written, or contains something else.
pub fn ensure(folder: &Path) -> anyhow::Result<()> {
    let path = absolute(&folder.join(FILE))?;
    match fs::metadata(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            create(&path).with_context(|| format!("cannot create {}", path.display()))
        }
        _ => read(folder).map(drop).with_context(|| {
            format!("{} is unreadable, or not {RULE}; delete it to get a new one", path.display())
        }),
    }
}

fn create(path: &Path) -> std::io::Result<()> {
    let line = hex::encode(&super::keys::new_secret()?[..16]) + "\n";
    file::replace(path, line.as_bytes(), file::PRIVATE)
}

/// The kernel parameters for the cluster in this folder, each followed by a space. An older image gets none,
/// unless it would then serve everybody against the owner's wish: it refuses to boot instead.
pub(super) fn settings(description: &Description, folder: &Path) -> String {
    let token = read(folder).filter(|_| image::knows_setting(&description.image, HASH_SETTING));
    let hash = token.map(|token| format!("{HASH_SETTING}={} ", Digest::of(token.as_bytes())));
    let closed = if description.http == Http::Token { "coterie.http=token " } else { "" };
    hash.unwrap_or_default() + closed
}

/// The parameter that names the nodes' ports on this host, to go with these `settings`.
pub(super) fn urls(description: &Description, settings: &str) -> String {
    match settings.contains(HASH_SETTING) && !settings.contains("coterie.urls=") {
        true => format!("coterie.urls=http://127.0.0.1:{{{}+id}} ", description.http_port(0)),
        false => String::new(),
    }
}

/// The link to the console of a running node, in the cluster whose folder is the working directory.
///
/// # Errors
/// If it would not work.
pub(super) fn link(description: &Description, node: u16) -> anyhow::Result<String> {
    let address = description.http(node);
    anyhow::ensure!(
        has_console(description, node),
        "the cluster's image has no web console; '{}' replaces it",
        script::on_this_cluster("upgrade")
    );
    let is_accepted = || match client::request(address, "/v1/console", None, client::PAGE_TIMEOUT) {
        Ok((status, text)) => status == 200 && text.contains("\"may_write\":true"),
        // It may be reading its disk.
        Err(_) => true,
    };
    let token = read(Path::new(".")).filter(|_| is_accepted()).with_context(|| {
        let [down, up] = ["down", "up"].map(script::on_this_cluster);
        format!(
            "the file {FILE} in the cluster's folder does not hold the token of node {node}; \
             restart the cluster with '{down}' and '{up}'"
        )
    })?;
    Ok(format!("http://{address}/#token={token}"))
}

/// During an upgrade, only some nodes may have it.
fn has_console(description: &Description, node: u16) -> bool {
    upgrade::for_node(description, node)
        .is_ok_and(|it| image::knows_setting(&it.image, HASH_SETTING))
}

/// `console`: prints the link.
///
/// # Errors
/// If no node is running, or the link would not work.
pub fn show(description: &Description, is_json: bool) -> anyhow::Result<()> {
    let mut nodes = status::of(description);
    nodes.retain(|it| it.state == "running");
    if let (Some(node), Some(remote)) = (nodes.first(), remote::current()) {
        let fragment = remote.token().map(|token| format!("#token={token}")).unwrap_or_default();
        return print(format!("http://{}/{fragment}", description.http(node.node)), None, is_json);
    }
    if nodes.iter().any(|it| it.raft.is_some()) {
        nodes.retain(|it| it.raft.is_some());
    }
    let with_console = nodes.iter().find(|it| has_console(description, it.node));
    let node = with_console.or(nodes.first()).with_context(|| {
        format!("no node is running; start the cluster with '{}'", script::on_this_cluster("up"))
    })?;
    print(link(description, node.node)?, Some(&absolute(Path::new(FILE))?), is_json)
}

/// Prints a link to the console, and where the token is.
///
/// # Errors
/// If the output is closed.
pub fn print(url: String, file: Option<&Path>, is_json: bool) -> anyhow::Result<()> {
    let report =
        json!({ "url": url, "token": current(), "token_file": file.map(Path::to_string_lossy) });
    Ok(writeln!(std::io::stdout(), "{}", if is_json { report.to_string() } else { url })?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_token_is_made_once_and_only_its_owner_reads_it() {
        let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let [one, other] = folders.each_ref().map(tempfile::TempDir::path);
        [one, other].into_iter().try_for_each(ensure).unwrap();
        let token = read(one).unwrap();
        ensure(one).unwrap();
        assert!(token.len() == 32 && read(one) == Some(token) && read(one) != read(other));
        assert_eq!(fs::metadata(one.join(FILE)).unwrap().permissions().mode() & 0o777, 0o600);
        let of_length = |length| "a".repeat(length);
        for (text, is_good) in [16, 256, 0, 15, 257, 100_000]
            .map(|length| (of_length(length), matches!(length, 16 | 256)))
            .into_iter()
            .chain([(of_length(16) + "\r\nA: b", false), (of_length(16) + "\n", true)])
        {
            fs::write(one.join(FILE), &text).unwrap();
            assert_eq!(ensure(one).is_ok(), is_good, "{text}");
            assert_eq!(fs::read_to_string(one.join(FILE)).unwrap(), text, "it is never replaced");
        }
    }

    #[test]
    fn nodes_get_only_the_hash_and_only_if_they_know_the_setting() {
        let folder = tempfile::tempdir().unwrap();
        let image = folder.path().join("image");
        let mut cluster =
            Description { image: image.clone(), port_base: 7_300, ..Description::example("a") };
        ensure(folder.path()).unwrap();
        let token = read(folder.path()).unwrap();
        let words = |cluster: &Description| {
            let settings = settings(cluster, folder.path());
            urls(cluster, &settings) + &settings
        };
        fs::write(&image, "coterie-settings: id ;").unwrap();
        assert_eq!(words(&cluster), "");
        assert!(Http::Open.check(&image).is_ok() && Http::Token.check(&image).is_err());
        cluster.http = Http::Token;
        assert_eq!(words(&cluster), "coterie.http=token ", "it must not start open");

        fs::write(&image, "coterie-settings: id http token_sha256 urls ;").unwrap();
        let line = words(&cluster) + "coterie.id=1 coterie.cluster=1 coterie.peers=1";
        let access = node::Settings::parse(&line).unwrap().access;
        assert_eq!((access.is_closed, access.token), (true, Some(Digest::of(token.as_bytes()))));
        assert!(!line.contains(&token) && line.contains("=http://127.0.0.1:{8300+id} "), "{line}");
        assert_eq!(urls(&cluster, &line), "", "a setting of --append wins");
    }
}
