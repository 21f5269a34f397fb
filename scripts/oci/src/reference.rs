//! The name of something in a registry.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use crypto::Digest;
use hex::FromHex;

const REFERENCE_MAX_BYTES: usize = 512;

/// `[oci://]HOST[:PORT]/REPOSITORY[:TAG][@sha256:HEX]`. There is no default registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reference {
    pub(crate) registry: String,
    pub(crate) repository: String,
    pub(crate) tag: Option<String>,
    pub(crate) digest: Option<Digest>,
}

impl Reference {
    /// The last part of its repository.
    pub fn name(&self) -> &str {
        self.repository.rsplit('/').next().unwrap_or_default()
    }

    /// Whether it has a tag or a digest. Otherwise it looks like the path of a file.
    pub fn has_version(&self) -> bool {
        self.tag.is_some() || self.digest.is_some()
    }

    /// The URL of its repository in the registry's API.
    pub(crate) fn url(&self) -> String {
        let Reference { registry, repository, .. } = self;
        if canonical(registry) == DOCKER_HUB {
            let owner = if repository.contains('/') { "" } else { "library/" };
            return format!("https://registry-1.{DOCKER_HUB}/v2/{owner}{repository}");
        }
        let scheme = if is_loopback(registry) { "http" } else { "https" };
        format!("{scheme}://{registry}/v2/{repository}")
    }
}

const DOCKER_HUB: &str = "docker.io";

/// One registry has different names in references, in its API and in files with credentials.
pub(crate) fn canonical(registry: &str) -> &str {
    match registry.strip_suffix(DOCKER_HUB) {
        Some("index." | "registry-1.") => DOCKER_HUB,
        _ => registry,
    }
}

/// The host of `HOST[:PORT]`, if there is nothing that parsers of URLs could disagree about.
pub(crate) fn host_of(authority: &str) -> Option<&str> {
    let with_port = authority.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let host = with_port.map_or(authority, |(host, _)| host);
    match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').filter(|it| it.parse::<IpAddr>().is_ok()),
        None => host.split('.').all(is_word).then_some(host),
    }
}

pub(crate) fn is_loopback(authority: &str) -> bool {
    host_of(authority).is_some_and(|host| {
        host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    })
}

pub(crate) fn is_word(text: &str) -> bool {
    text.starts_with(|first| first != '.' && first != '-')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Parses `sha256:HEX`.
///
/// # Errors
/// If it is something else.
pub fn parse_digest(text: &str) -> Result<Digest, &'static str> {
    let bytes = text.strip_prefix("sha256:").and_then(|digits| FromHex::from_hex(digits).ok());
    bytes.map(Digest).ok_or("a digest is sha256: and 64 hexadecimal digits")
}

impl FromStr for Reference {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Reference, &'static str> {
        let text = text.strip_prefix("oci://").unwrap_or(text);
        let is_registry =
            |it: &str| host_of(it).is_some() && (it.contains(['.', ':']) || it == "localhost");
        let (registry, rest) = text.split_once('/').filter(|(it, _)| is_registry(it)).ok_or(
            "a reference begins with its registry, as in registry.example.com/team/app:1.0",
        )?;
        let (rest, digest) = rest.split_once('@').map_or((rest, None), |it| (it.0, Some(it.1)));
        let (repository, tag) = rest.split_once(':').map_or((rest, None), |it| (it.0, Some(it.1)));
        if text.len() > REFERENCE_MAX_BYTES {
            return Err("a reference has at most 512 characters");
        } else if !repository.split('/').chain(tag).all(is_word) {
            return Err("repositories and tags have only letters, digits, and . _ - between them");
        }
        Ok(Reference {
            registry: registry.to_ascii_lowercase(),
            repository: repository.into(),
            tag: tag.map(String::from),
            digest: digest.map(parse_digest).transpose()?,
        })
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.registry, self.repository)?;
        self.tag.iter().try_for_each(|tag| write!(f, ":{tag}"))?;
        self.digest.iter().try_for_each(|digest| write!(f, "@sha256:{digest}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_is_asked_without_tls() {
        for (text, url) in [
            ("a.example/b/c:1.0", "https://a.example/v2/b/c"),
            ("oci://localhost/a", "http://localhost/v2/a"),
            ("[::1]:5000/a:b", "http://[::1]:5000/v2/a"),
            ("127.0.0.1.example:80/a", "https://127.0.0.1.example:80/v2/a"),
            ("docker.io/a", "https://registry-1.docker.io/v2/library/a"),
        ] {
            assert_eq!(text.parse::<Reference>().unwrap().url(), url);
        }
    }

    #[test]
    fn there_is_no_default_registry_and_no_way_out_of_the_repository() {
        let wrong = "a a:1 a/b:1 ./a:1 ../a:1 /a.b/c a.b/ a.b/../c a.b/c?d a.b/c: a.b/c@1 u@a.b/c";
        wrong.split(' ').for_each(|text| assert!(text.parse::<Reference>().is_err(), "{text}"));
        let sized = |size: usize| format!("a.b/{}", "c".repeat(size - 4)).parse::<Reference>();
        assert_eq!([512, 513, 1 << 20].map(|size| sized(size).is_ok()), [true, false, false]);
    }
}
