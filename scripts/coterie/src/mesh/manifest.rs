//! The configuration of the mesh as a file, in TOML or JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::Context;
use launcher::toml_file;
use mesh::config::{self, Address};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// What a node accepts, as JSON without spaces.
const JSON_MAX_BYTES: usize = 1 << 20;
/// A file is longer than that, by its layout and its comments.
const FILE_MAX_BYTES: usize = 16 << 20;
/// The tables of a file, in the order in which they are written.
const SECTIONS: [&str; 5] = ["services", "instances", "routes", "canaries", "regions"];

/// The syntax of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Syntax {
    Toml,
    Json,
}

/// A file that was read.
#[derive(Debug)]
pub(super) struct Manifest {
    /// The name of the file, for messages.
    pub(super) name: String,
    /// What it says, without defaults, for a node.
    pub(super) json: String,
    /// The same in the types of the nodes, which find most mistakes while their lines are known.
    content: config::Manifest,
}

impl Manifest {
    /// Reads a file, or standard input for `-`.
    ///
    /// # Errors
    /// If it cannot be read or is invalid: `FILE:LINE: REASON`.
    pub(super) fn read(path: &Path) -> anyhow::Result<Manifest> {
        if path == "-" {
            return Manifest::read_from("<stdin>", std::io::stdin());
        }
        let name = path.display().to_string();
        Manifest::read_from(&name, File::open(path).with_context(|| name.clone())?)
    }

    pub(super) fn read_from(name: &str, source: impl Read) -> anyhow::Result<Manifest> {
        let mut bytes = Vec::new();
        source.take(FILE_MAX_BYTES as u64 + 1).read_to_end(&mut bytes).context(name.to_owned())?;
        anyhow::ensure!(bytes.len() <= FILE_MAX_BYTES, "{name}: larger than 16 MiB; split it");
        let text = str::from_utf8(&bytes).map_err(|error| {
            let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
            anyhow::anyhow!("{name}:{line}: invalid UTF-8; save the file in that encoding")
        })?;
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let content = parse(name, text)
            .map_err(|error| anyhow::Error::msg(config::in_plain_words(&error.to_string())))?;
        let json = parse::<Value>(name, text)?.to_string();
        anyhow::ensure!(json.len() <= JSON_MAX_BYTES, "{name}: more than 1 MiB as JSON; split it");
        Ok(Manifest { name: name.into(), json, content })
    }

    /// Whether it has not even an empty table.
    pub(super) fn is_blank(&self) -> bool {
        self.json == "{}"
    }

    /// The ports of its instances and regions on the host.
    pub(super) fn host_ports(&self) -> BTreeSet<u16> {
        let instances = self.content.instances.values().flatten();
        let regions = self.content.regions.values().flat_map(|region| &region.addresses);
        let addresses = instances
            .filter_map(|(_, it)| it.address.fixed())
            .chain(regions.copied())
            .map(Address::socket);
        addresses.filter(|it| *it.ip() == Address::HOST).map(|it| it.port()).collect()
    }

    /// The port that it gives to a service.
    pub(super) fn port_of(&self, service: &str) -> Option<u16> {
        self.content.services.get(service)?.port
    }

    /// The service to which it gives a port.
    pub(super) fn service_at(&self, port: u16) -> Option<&str> {
        let found = self.content.services.iter().find(|(_, policy)| policy.port == Some(port));
        found.map(|(name, _)| name.as_str())
    }
}

fn parse<T: DeserializeOwned>(name: &str, text: &str) -> anyhow::Result<T> {
    // No TOML document starts with a brace.
    if !text.trim_start().starts_with('{') {
        return toml_file::parse(name, text);
    }
    serde_json::from_str(text).map_err(|error| {
        let message = error.to_string();
        let reason = message.rsplit_once(" at line ").map_or(&*message, |(reason, _)| reason);
        anyhow::anyhow!("{name}:{}: {reason}", error.line())
    })
}

/// The configuration that a node has sent, as the text of a file.
///
/// # Errors
/// If TOML cannot express it.
pub(super) fn to_text(document: &Value, syntax: Syntax) -> anyhow::Result<String> {
    if syntax == Syntax::Json {
        return Ok(serde_json::to_string_pretty(document)? + "\n");
    }
    let mut sections: Vec<_> = document.as_object().context("not a manifest")?.iter().collect();
    sections.retain(|(_, section)| **section != json!({}));
    sections.sort_by_key(|(name, _)| SECTIONS.iter().position(|known| known == name));
    if sections.is_empty() {
        // Not blank, so that it can be applied with --prune.
        return Ok("[services]\n".into());
    }
    let texts = sections.into_iter().map(|section| toml::to_string(&BTreeMap::from([section])));
    Ok(texts.collect::<Result<Vec<_>, _>>()?.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = r#"
[services.orders]
hash_key = { header = "x-user" }
check.path = "/health"

[services.cache]
protocol = "tcp"
port = 7000

[services.plain]

[instances.orders]
a = { address = "host:3000", metadata = { "app.version" = "say \"1\"\\" } }
b = { address = "10.77.0.9:3001" }

[[routes.orders.rules]]
matches = [{ path.prefix = "/api" }, {}]
retries = { max = 1, statuses = [502, 503] }
timeout_ms = 500

[[routes.orders.rules]]

[canaries.orders]
to.metadata.version = "2"
steps = [{ percent = 5, seconds = 60 }]
"#;

    fn read(bytes: impl AsRef<[u8]>) -> anyhow::Result<Manifest> {
        Manifest::read_from("a.toml", bytes.as_ref())
    }

    #[test]
    fn what_is_written_reads_the_same() {
        let manifest = read(EXAMPLE).unwrap();
        assert_eq!(manifest.host_ports(), [3_000].into());
        assert_eq!((manifest.port_of("cache"), manifest.port_of("orders")), (Some(7_000), None));
        assert_eq!(manifest.content.validate(), Ok(()));
        let document: Value = serde_json::from_str(&manifest.json).unwrap();
        assert_eq!(document["services"]["plain"], json!({}), "defaults are left to the node");
        for syntax in [Syntax::Toml, Syntax::Json] {
            let text = to_text(&document, syntax).unwrap();
            assert_eq!(read(&text).unwrap().json, manifest.json, "{text}");
        }
        assert!(to_text(&document, Syntax::Toml).unwrap().starts_with("[services.cache]\n"));
    }

    #[test]
    fn an_empty_configuration_is_not_a_blank_file() {
        assert!(read("# nothing\n").unwrap().is_blank());
        let text = to_text(&json!({ "services": {}, "routes": {} }), Syntax::Toml).unwrap();
        assert!(!read(text).unwrap().is_blank());
    }

    #[test]
    fn files_from_windows() {
        let text = format!("\u{feff}{}", EXAMPLE.replace('\n', "\r\n"));
        assert_eq!(read(text).unwrap().json, read(EXAMPLE).unwrap().json);
        assert!(read("\u{feff}{\r\n}\r\n").is_ok());
    }

    #[test]
    fn errors_name_the_line() {
        for (text, line, reason) in [
            (&b"\n[service.a]\n"[..], 2, "unknown field `service`"),
            (b"[services.a]\n\nbalancer = 'x'\n", 3, "unknown field `balancer`"),
            (b"[services.a]\r\nport = 70000\r\n", 2, "`70000`, expected a whole number from 0 to"),
            (b"[services.a]\nport = 1979-05-27\n", 2, "invalid type"),
            (b"\n\n[services.Orders]\n", 3, "lower-case"),
            (b"[instances.a.b]\naddress = '127.0.0.1:80'\n", 2, "host:PORT"),
            (b"\n[instances.a.b]\nweight = 1\n", 2, "missing field `address`"),
            (b"[services.a]\n[services.a]\n", 2, "duplicate"),
            (b"\n# \xe4\n", 2, "UTF-8"),
            (b"{\n\"services\": 1\n}", 2, "invalid type"),
        ] {
            let error = read(text).unwrap_err().to_string();
            assert!(
                error.starts_with(&format!("a.toml:{line}: ")) && error.contains(reason),
                "{error}"
            );
        }
    }

    #[test]
    fn sizes_are_limited() {
        let with_path = |bytes| {
            format!(r#"{{"services":{{"a":{{"check":{{"path":"{}"}}}}}}}}"#, "x".repeat(bytes))
        };
        let room = JSON_MAX_BYTES - with_path(0).len();
        assert!(read(with_path(room)).is_ok());
        assert!(read(with_path(room + 1)).unwrap_err().to_string().contains("1 MiB"));
        let endless = Manifest::read_from("a.toml", std::io::repeat(b' '));
        assert!(endless.unwrap_err().to_string().contains("16 MiB"));
    }

    #[test]
    fn truncated_files_are_read_or_refused() {
        for end in 0..EXAMPLE.len() {
            assert!(
                read(&EXAMPLE[..end]).err().is_none_or(|it| it.to_string().starts_with("a.toml:"))
            );
        }
    }
}
