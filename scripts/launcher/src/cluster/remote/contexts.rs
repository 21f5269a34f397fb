//! Names for remote clusters. Each is a private file in the state directory, because it has the token.

use std::fs;
use std::io::{ErrorKind, Write, stdout};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde_json::json;

use super::Access;
use crate::cluster::state::Folder;
use crate::cluster::{master_key, state_dir, status, token};
use crate::{file, script};

const FOLDER: &str = ".contexts";
/// The file with the name of the context that commands use without an option. No context has this name.
const IN_USE: &str = ".in-use";

fn folder() -> anyhow::Result<PathBuf> {
    Ok(state_dir::state_home()?.join(FOLDER))
}

/// Contexts have the names that clusters may have.
fn path(name: &str) -> anyhow::Result<PathBuf> {
    Ok(Folder::within(&folder()?, name)?.path().into())
}

/// The context with this name, if there is one.
pub fn find(name: &str) -> anyhow::Result<Option<Access>> {
    let path = path(name)?;
    let damaged = || format!("{} is damaged; delete it, and add the context again", path.display());
    match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => serde_json::from_slice(&text.with_context(|| format!("{}", path.display()))?)
            .with_context(damaged),
    }
}

/// The context with this name.
///
/// # Errors
/// If there is none.
pub fn load(name: &str) -> anyhow::Result<Access> {
    find(name)?.with_context(|| format!("there is no context '{name}'; see '{}'", command("list")))
}

fn command(words: &str) -> String {
    script::anywhere(&format!("context {words}"))
}

/// Checks that saving a context would not make the token of another cluster unavailable.
pub fn check_vacant(name: &str, cluster: Option<&str>) -> anyhow::Result<()> {
    ensure!(
        find(name)?.is_none_or(|it| cluster.is_some() && it.cluster.as_deref() == cluster),
        "the context '{name}' belongs to another cluster; choose another name, or first run '{}'",
        command(&format!("remove {name}"))
    );
    Ok(())
}

/// Creates or replaces a context, unless it is that of another cluster.
pub fn save(name: &str, access: &Access) -> anyhow::Result<()> {
    check_vacant(name, access.cluster.as_deref())?;
    let path = path(name)?;
    let content = serde_json::to_vec_pretty(access)?;
    let saved =
        fs::create_dir_all(folder()?).and_then(|()| file::replace(&path, &content, file::PRIVATE));
    saved.with_context(|| format!("{}", path.display()))
}

/// `context add`: remembers the cluster of this process with all its nodes.
///
/// # Errors
/// If no endpoint was given, or the name is that of another cluster.
pub fn add(name: &str) -> anyhow::Result<()> {
    let remote = super::current().context("name a node of the cluster with --endpoint URL")?;
    let description = remote.description().context("the cluster has not answered")?;
    let mut access = Access { cluster: Some(description.id.clone()), ..remote.access.clone() };
    let mut members = Vec::from_iter(description.node_numbers().map(|node| remote.http(node)));
    // Names stay names, and nodes that have left are forgotten.
    access.endpoints.retain(|url| {
        let address = super::resolve(url).ok();
        members.extract_if(.., |it| Some(*it) == address).count() > 0
    });
    access
        .endpoints
        .extend(members.into_iter().filter_map(super::shown).map(|it| format!("http://{it}")));
    let known = find(name)?.unwrap_or_default();
    (access.token, access.ca) = (access.token.or(known.token), access.ca.or(known.ca));
    access.key = known.key;
    save(name, &access)?;
    let (option, default) = (format!("--context {name}"), command(&format!("use {name}")));
    Ok(writeln!(stdout(), "added context '{name}'; select it with {option}, or with '{default}'")?)
}

/// The context that commands use without an option.
pub fn in_use() -> Option<String> {
    Some(fs::read_to_string(folder().ok()?.join(IN_USE)).ok()?.trim().into())
}

/// `context use` and `context unset`.
///
/// # Errors
/// If there is no such context.
pub fn set_in_use(name: Option<&str>) -> anyhow::Result<()> {
    let path = folder()?.join(IN_USE);
    let Some(name) = name else {
        file::remove_if_present(&path)?;
        return Ok(writeln!(stdout(), "commands now use the clusters on this computer")?);
    };
    load(name)?;
    file::replace(&path, name.as_bytes(), file::SHARED)?;
    Ok(writeln!(stdout(), "commands now use context '{name}', until '{}'", command("unset"))?)
}

/// `context remove`.
///
/// # Errors
/// If there is no such context.
pub fn remove(name: &str) -> anyhow::Result<()> {
    let is_in_use = in_use().is_some_and(|it| it == name);
    ensure!(
        path(name)?.exists() || is_in_use,
        "there is no context '{name}'; see '{}'",
        command("list")
    );
    if is_in_use {
        file::remove_if_present(&folder()?.join(IN_USE))?;
    }
    if let Some(key) =
        find(name).ok().flatten().and_then(|it| master_key::MasterKey::parse(&it.key?))
    {
        eprintln!("the cluster's master key is kept as {}", master_key::keep(&key)?.display());
    }
    file::remove_if_present(&path(name)?)?;
    Ok(writeln!(stdout(), "removed context '{name}'; its cluster is unchanged")?)
}

/// `context list`. Tokens are not shown.
///
/// # Errors
/// If a context is damaged.
pub fn list(is_json: bool) -> anyhow::Result<()> {
    let entries = fs::read_dir(folder()?).into_iter().flatten().flatten();
    let mut names =
        Vec::from_iter(entries.filter_map(|entry| entry.file_name().into_string().ok()));
    names.retain(|name| path(name).is_ok());
    names.sort();
    let (mut rows, mut objects) =
        (vec![["NAME", "IN USE", "TOKEN", "ENDPOINTS"].map(String::from)], Vec::new());
    for name in names {
        let Access { endpoints, token, cluster, .. } = load(&name)?;
        let (is_in_use, has_token) = (in_use().as_ref() == Some(&name), token.is_some());
        let word = |it| if it { "yes" } else { "no" }.to_owned();
        rows.push([name.clone(), word(is_in_use), word(has_token), endpoints.join(",")]);
        objects.push(json!({
            "name": name, "is_in_use": is_in_use, "has_token": has_token, "cluster": cluster,
            "endpoints": endpoints,
        }));
    }
    let text = if is_json { format!("{}\n", json!(objects)) } else { status::align(&rows) };
    Ok(write!(stdout(), "{text}")?)
}

/// The token in the file of `--token-file`, or else in `COTERIE_TOKEN`.
///
/// # Errors
/// If that is no token. The message does not quote it.
pub fn given_token(file: Option<&Path>) -> anyhow::Result<Option<String>> {
    let (source, text) = match (file, std::env::var("COTERIE_TOKEN")) {
        (Some(path), _) => {
            let source = path.display().to_string();
            let start = file::read_start(path, 4_096).context(source.clone())?;
            (source, String::from_utf8_lossy(&start).into_owned())
        }
        (None, Ok(text)) if !text.is_empty() => ("COTERIE_TOKEN".into(), text),
        (None, _) => return Ok(None),
    };
    let text = text.trim_start_matches('\u{feff}').trim();
    ensure!(token::is_token(text), "{source} is not {}", token::RULE);
    Ok(Some(text.into()))
}

/// The certificates in the file of `--ca-file`, or else in the one that `COTERIE_CA` names.
///
/// # Errors
/// If it has none.
pub fn given_authority(file: Option<&Path>) -> anyhow::Result<Option<String>> {
    let named = std::env::var_os("COTERIE_CA").filter(|it| !it.is_empty()).map(PathBuf::from);
    let Some(path) = file.or(named.as_deref()) else { return Ok(None) };
    let anchors =
        file::read_start(path, 1 << 20).and_then(|pem| Ok(tls::Certificate::parse_all(&pem)?));
    Ok(Some(crate::cluster::trust::to_pem(
        &anchors.with_context(|| format!("{}", path.display()))?,
    )))
}
