//! Command lines in messages. They work as printed, in the shell from which the program was called.

use std::env;
use std::path::{Path, PathBuf};

use crate::cluster::{remote, state_dir};
use crate::{image, program};

/// The cluster that commands use without the option `--name`.
pub const DEFAULT_CLUSTER: &str = "default";

/// The cluster that this command uses without the option `--name`.
pub fn default_cluster() -> String {
    env::var("COTERIE_CLUSTER").unwrap_or_else(|_| DEFAULT_CLUSTER.into())
}

/// How to call a tool of `scripts/`: as the user has done, or by its path if it is another one. Without a
/// script, `cluster` is the program itself and `audit` is its command.
pub fn call(tool: &str) -> String {
    let word = |path: PathBuf| escaped(&path.to_string_lossy());
    let program = || word(env::args_os().next().unwrap_or(program::NAME.into()).into());
    let is_running = env::var_os("COTERIE_TOOL").is_some_and(|running| running == tool);
    match (env::var_os("COTERIE_SCRIPT"), tool) {
        (Some(script), _) if is_running => word(script.into()),
        (None, "cluster") => program(),
        (None, "audit") => format!("{} audit", program()),
        _ => word(image::root().unwrap_or_default().join("scripts").join(tool)),
    }
}

/// The help of a tool, which names it as the user has called it.
pub fn help(tool: &str, text: &str) -> String {
    text.replace(&format!(" scripts/{tool} "), &format!(" {} ", call(tool)))
}

/// A message of a node, which can only name the installed command, with the command for this cluster.
pub fn from_node(message: &str) -> String {
    message.replace(&format!("'{} ", program::NAME), &format!("'{}", on_this_cluster("")))
}

/// A command for the cluster with this name.
pub fn on_cluster(name: &str, words: &str) -> String {
    on_cluster_in(state_dir::chosen(), name, words)
}

/// The same with this directory for `--state`, if any.
pub(crate) fn on_cluster_in(state: Option<&Path>, name: &str, words: &str) -> String {
    let is_default = name == DEFAULT_CLUSTER
        && env::var_os("COTERIE_CLUSTER").is_none()
        && remote::contexts::in_use().is_none();
    let name = if is_default { String::new() } else { format!("--name {name} ") };
    with_state(state, &(name + words))
}

/// A command that selects no cluster.
pub fn anywhere(words: &str) -> String {
    with_state(state_dir::chosen(), words)
}

fn with_state(state: Option<&Path>, words: &str) -> String {
    let state = state.map(|state| format!("--state {} ", escaped(&state.to_string_lossy())));
    format!("{} {}{words}", call("cluster"), state.unwrap_or_default())
}

/// How the nodes of this cluster are started, to follow the words "start them".
pub(crate) fn starting() -> String {
    match remote::current() {
        Some(_) => "at the hypervisor".into(),
        None => format!("with '{}'", on_this_cluster("up")),
    }
}

/// The same for the cluster whose folder is the working directory.
pub fn on_this_cluster(words: &str) -> String {
    if let Some(remote) = remote::current() {
        return anywhere(&format!("{} {words}", remote.selector));
    }
    let folder = env::current_dir().unwrap_or_default();
    on_cluster(&folder.file_name().unwrap_or_default().to_string_lossy(), words)
}

/// A command that needs root.
pub fn as_root(command: &str) -> String {
    if nix::unistd::geteuid().is_root() { command.into() } else { format!("sudo {command}") }
}

/// Escapes what the shell would interpret. Messages have commands in quotes, so these are not used.
pub fn escaped(path: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+:,@%=".contains(c);
    path.chars().flat_map(|c| (!is_plain(c)).then_some('\\').into_iter().chain([c])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_of_a_node_names_this_command() {
        let expected = format!("service 'coterie' needs '{}'", on_this_cluster("allow 80"));
        assert_eq!(from_node("service 'coterie' needs 'coterie allow 80'"), expected);
    }

    #[test]
    fn a_path_is_one_word_for_the_shell() {
        for path in ["/some where/it's $HOME/scripts/cluster", "./cluster", "~/ä (1)/cluster"] {
            let line = format!("printf %s {}", escaped(path));
            let output = std::process::Command::new("sh").args(["-c", &line]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), path);
        }
        assert_eq!(escaped("scripts/cluster"), "scripts/cluster");
    }
}
