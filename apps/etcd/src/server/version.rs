//! The version of etcd that a node claims to be.

use core::fmt;

/// A version of etcd 3. Clients choose features by it; what the server does never depends on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Version {
    minor: u8,
    patch: u8,
}

/// kubeadm 1.34 needs 3.5.24. It is not 3.6, whose gateway has other errors and whose status has more fields.
impl Default for Version {
    fn default() -> Version {
        Version { minor: 5, patch: 26 }
    }
}

impl Version {
    /// What [`Version::parse`] accepts.
    pub const SYNTAX: &str = "a version of etcd 3, such as 3.6.5";

    /// Parses `3.MINOR.PATCH`.
    pub fn parse(text: &str) -> Option<Version> {
        let (minor, patch) = text.strip_prefix("3.")?.split_once('.')?;
        Some(Version { minor: minor.parse().ok()?, patch: patch.parse().ok()? })
    }

    /// The version that a cluster of such servers reports.
    pub fn of_cluster(self) -> Version {
        Version { patch: 0, ..self }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "3.{}.{}", self.minor, self.patch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_of_etcd_3_are_parsed() {
        for number in 0..1_000 {
            for text in [format!("3.{number}.0"), format!("3.6.{number}")] {
                let shown = Version::parse(&text).map(|it| it.to_string());
                assert_eq!(shown, (number < 256).then_some(text));
            }
        }
        for text in
            ["", "3", "3.6", "3.6.", "3..1", "2.3.8", "v3.6.5", "3.6.5-0", "3.6.5.1", "3.é.1"]
        {
            assert_eq!(Version::parse(text), None, "{text}");
        }
    }
}
