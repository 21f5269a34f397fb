//! The settings that an operator can change without the hypervisor.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::Settings;

/// The names of these settings, without `coterie.`. The others say who the node is, who may use it, and what
/// it may do to its disk.
pub const CHANGEABLE: &str = "hosts network dns mtu labels region zone resources \
    trace otlp otlp_encoding otlp_compression urls etcd_urls etcd_version compile witnesses";

impl Settings {
    /// Parses the `given` layers of settings, with the overrides in `words` above them.
    ///
    /// # Errors
    /// A message for the operator, if a word is wrong or cannot be changed.
    pub fn with_overrides(given: &[String], words: &str) -> Result<Settings, String> {
        for word in words.split_ascii_whitespace() {
            let key = word.split('=').next().unwrap_or_default();
            if !CHANGEABLE.split(' ').any(|name| key.strip_prefix("coterie.") == Some(name)) {
                return Err(format!(
                    "'{}' is none of the settings that can be changed: {CHANGEABLE}",
                    key.escape_debug()
                ));
            }
        }
        let mut layers = Vec::from_iter(given.iter().map(String::as_str));
        let is_routed =
            Settings::parse_layers(&layers).map_err(|it| it.to_string())?.network.is_some();
        if !is_routed && (words.contains("coterie.hosts=") || words.contains("coterie.network=")) {
            return Err(
                "this node is on a network of the cluster's own, where addresses never change"
                    .into(),
            );
        }
        layers.push(words);
        Settings::parse_layers(&layers).map_err(|it| it.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(beginning: &str, words: &str) -> Result<Settings, String> {
        Settings::with_overrides(&[format!("coterie.id=2 coterie.cluster=1 {beginning}")], words)
    }

    #[test]
    fn hosts_move_nodes_without_changing_who_founds_the_cluster() {
        for beginning in ["coterie.peers=1@a,2@b", "coterie.join=1@a,2@b"] {
            let moved = change(beginning, "coterie.hosts=1@192.0.2.1,7@c").unwrap();
            assert_eq!(moved.beginning, change(beginning, "").unwrap().beginning);
            let hosts = moved.network.unwrap().hosts;
            let hosts = Vec::from_iter(hosts.iter().map(|(id, host)| format!("{id}@{host}")));
            assert_eq!(hosts, ["2@b", "1@192.0.2.1", "7@c"]);
        }
    }

    #[test]
    fn only_valid_values_of_some_settings_are_accepted() {
        for (beginning, words, error) in [
            ("coterie.peers=2@b", "coterie.id=3", "none of the settings"),
            ("coterie.peers=2@b", "coterie.token_sha256=00", "none of the settings"),
            ("coterie.peers=2@b", "dns=192.0.2.1", "none of the settings"),
            ("coterie.peers=2@b", "coterie.dns=x", "bad setting"),
            ("coterie.peers=2@b", "coterie.hosts=1", "NUMBER@ADDRESS"),
            ("coterie.peers=2", "coterie.network=dhcp", "addresses never change"),
        ] {
            let found = change(beginning, words).unwrap_err();
            assert!(found.contains(error), "{words}: {found}");
        }
        for name in CHANGEABLE.split(' ') {
            let error = change("coterie.peers=2@b", &format!("coterie.{name}=?")).unwrap_err();
            assert!(error.starts_with("bad setting"), "{error}");
        }
    }
}
