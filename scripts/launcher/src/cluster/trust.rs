//! The certificate authorities of the cluster of this process. While it knows none, it talks in clear.
//!
//! A local cluster has them in a file from the moment that it is locked, and a remote one in its context.

use std::fs;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use security::Authorities;
use tls::Certificate;

use super::master_key::{self, MasterKey};
use super::process::{self, Role};
use super::state::Description;
use super::{api, console, containers, machine, remote};
use crate::{file, image, script};

/// The file, in a cluster's folder.
pub const FILE: &str = "keys/trusted.pem";
/// The setting with which a new cluster is locked.
const SETTING: &str = "coterie.secure";

/// What this process has learnt beyond what is stored.
fn learnt() -> MutexGuard<'static, Vec<Certificate>> {
    static LEARNT: Mutex<Vec<Certificate>> = Mutex::new(Vec::new());
    LEARNT.lock().unwrap_or_else(PoisonError::into_inner)
}

fn stored() -> Vec<Certificate> {
    let pem = match remote::current() {
        Some(remote) => remote.access().ca.clone(),
        None => fs::read_to_string(FILE).ok(),
    };
    pem.and_then(|it| Certificate::parse_all(it.as_bytes()).ok()).unwrap_or_default()
}

/// All that it trusts.
pub fn anchors() -> Vec<Certificate> {
    [stored(), learnt().clone()].concat()
}

/// Trusts these as well, until the process ends.
pub(super) fn add(anchors: &[Certificate]) {
    learnt().extend_from_slice(anchors);
}

/// The authority of a cluster that has never replaced it.
pub fn first_anchors(key: &MasterKey) -> Vec<Certificate> {
    Authorities::default().anchors(&key.sealing())
}

/// Certificates as a file.
pub fn to_pem(anchors: &[Certificate]) -> String {
    anchors.iter().map(Certificate::to_pem).collect()
}

/// The authorities that the cluster has now. From here on, this process uses TLS.
///
/// # Errors
/// If no node tells them.
pub fn fetch(description: &Description) -> anyhow::Result<Vec<Certificate>> {
    if anchors().is_empty() {
        add(&match remote::current() {
            Some(_) => master_key::current(None)?.as_ref().map(first_anchors).unwrap_or_default(),
            None => from_serial()?,
        });
    }
    let is_blind = anchors().is_empty();
    let pem = containers::document(api::ask_for_text(description, "/v1/security/ca")?)?;
    let found = Certificate::parse_all(pem.as_str().unwrap_or_default().as_bytes())?;
    if is_blind {
        eprintln!(
            "warning: trusting the certificate authority sha256:{}, which came in clear; on a network that \
             others control, get it by 'security ca' on a node's console, and use --ca-file",
            found[0].fingerprint()
        );
    }
    add(&found);
    Ok(found)
}

/// Asks a node through its serial port, at which nobody else can answer.
fn from_serial() -> anyhow::Result<Vec<Certificate>> {
    let mut failure =
        anyhow::anyhow!("no node is running; start the cluster {} first", script::starting());
    for role in process::running(Path::new(".")).into_keys() {
        let Role::Node(node) = role else { continue };
        failure = match console::run(&machine::serial_socket(node), "security ca") {
            Ok(answer) => match Certificate::parse_all(answer.output.as_bytes()) {
                Ok(anchors) => return Ok(anchors),
                Err(_) if answer.status == 2 => too_old(),
                Err(_) => anyhow::anyhow!("node {node}: {}", answer.output.trim_end()),
            },
            Err(error) => error,
        };
    }
    Err(failure)
}

fn too_old() -> anyhow::Error {
    anyhow::anyhow!(
        "the cluster's image has no users or TLS; '{}' replaces it",
        script::on_this_cluster("upgrade")
    )
}

/// A node has asked for TLS, or has shown an unknown authority: the cluster was changed by other means.
/// Returns whether there is something new to try.
pub(super) fn repair() -> bool {
    // The threads that ask the other nodes may learn them meanwhile.
    let known = anchors();
    let is_new = |found: &Vec<Certificate>| found.iter().any(|it| !known.contains(it));
    let found = remote::current().is_none().then(from_serial).and_then(Result::ok).filter(is_new);
    found.is_some_and(|found| remember(&found).is_ok())
}

/// Later commands use TLS, and trust these.
///
/// # Errors
/// If that cannot be stored.
pub fn remember(anchors: &[Certificate]) -> anyhow::Result<()> {
    add(anchors);
    match remote::current() {
        Some(remote) => remote.update_context(|it| it.ca = Some(to_pem(anchors))),
        None => write(Path::new("."), anchors),
    }
}

/// Later commands trust nothing else that a retired master key has made.
///
/// # Errors
/// If that cannot be stored.
pub fn restrict(anchors: &[Certificate], key: &MasterKey) -> anyhow::Result<()> {
    match remote::current() {
        Some(_) => remember(anchors),
        None if is_remembered() => {
            let pem = to_pem(&[anchors, &first_anchors(key)].concat());
            Ok(file::replace(Path::new(FILE), pem.as_bytes(), file::SHARED)?)
        }
        None => Ok(()),
    }
}

/// Whether later commands use TLS.
pub fn is_remembered() -> bool {
    !stored().is_empty()
}

/// A node that is reading its disk, or was away, still has an earlier authority. Those of a local cluster
/// all come from one key, so nothing is gained by distrusting them.
pub(super) fn write(folder: &Path, anchors: &[Certificate]) -> anyhow::Result<()> {
    let known = fs::read(folder.join(FILE)).ok().and_then(|it| Certificate::parse_all(&it).ok());
    let mut all = match known {
        Some(known) => known,
        None => first_anchors(&master_key::ensure(folder)?),
    };
    all.extend(Vec::from_iter(anchors.iter().filter(|it| !all.contains(it)).cloned()));
    Ok(file::replace(&folder.join(FILE), to_pem(&all).as_bytes(), file::SHARED)?)
}

/// Later commands for a local cluster talk in clear, which is faster.
///
/// # Errors
/// If the file cannot be deleted.
pub fn forget() -> anyhow::Result<()> {
    file::remove_if_present(Path::new(FILE))
}

/// Makes the new cluster in this folder a locked one.
pub(super) fn lock_from_start(folder: &Path, image: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(
        image::knows_setting(image, SETTING),
        "the image {} is too old for a locked cluster",
        image.display()
    );
    write(folder, &[])
}

/// The setting of the nodes, with a space after it. An older image then refuses to boot, and does not serve
/// everybody.
pub(super) fn setting() -> String {
    if Path::new(FILE).exists() { format!("{SETTING}=yes ") } else { String::new() }
}
