//! Command lines in messages. They work as printed, in the shell from which the script was called.

use std::path::PathBuf;

use crate::image;

/// The cluster that commands use without the option `--name`.
pub const DEFAULT_CLUSTER: &str = "default";

/// How to call a script: as the user has done, or by its path if it is another one.
pub fn call(script: &str) -> String {
    let is_running = std::env::args_os().nth(1).is_some_and(|tool| tool == script);
    let called = std::env::var_os("COTERIE_SCRIPT").filter(|_| is_running).map(PathBuf::from);
    let root = || image::root().unwrap_or_default();
    let path = called.unwrap_or_else(|| root().join("scripts").join(script));
    escaped(&path.to_string_lossy())
}

/// A command of `scripts/cluster` for the cluster with this name.
pub fn on_cluster(name: &str, words: &str) -> String {
    let is_default = name == DEFAULT_CLUSTER && std::env::var_os("COTERIE_CLUSTER").is_none();
    let option = if is_default { String::new() } else { format!("--name {name} ") };
    format!("{} {option}{words}", call("cluster"))
}

/// The same for the cluster whose folder is the working directory.
pub fn on_this_cluster(words: &str) -> String {
    let folder = std::env::current_dir().unwrap_or_default();
    on_cluster(&folder.file_name().unwrap_or_default().to_string_lossy(), words)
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
    fn a_path_is_one_word_for_the_shell() {
        for path in ["/some where/it's $HOME/scripts/cluster", "./cluster", "~/ä (1)/cluster"] {
            let line = format!("printf %s {}", escaped(path));
            let output = std::process::Command::new("sh").args(["-c", &line]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), path);
        }
        assert_eq!(escaped("scripts/cluster"), "scripts/cluster");
    }
}
