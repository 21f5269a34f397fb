//! Configuration files of `up`: its options as TOML, YAML or JSON. Those in `images/` are built in.
//!
//! ```toml
//! nodes = 4
//! services = "bft"    # raft, bft or both
//! disk-size = "1Gi"
//! ```

use std::path::{Path, PathBuf};

use base::notation::Unit;
use configfile::Document;
use hostkit::file;
use serde::de::Error;
use serde::{Deserialize, Deserializer};

use super::options::{self, Options};
use crate::settings::tracing;

/// The options whose names do not say what they count.
const UNITS: &[(&str, Unit)] =
    &[("memory", Unit::MIB), ("disk-size", Unit::MIB), ("mtu", Unit::BYTES)];

/// The configurations that need no file.
pub const BUILT_IN: [(&str, &str); 3] = [
    ("raft", include_str!("../../../../images/raft.toml")),
    ("bft", include_str!("../../../../images/bft.toml")),
    ("both", include_str!("../../../../images/both.toml")),
];

/// The options of `up` on a command line, which may name a file with more of them.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Options of the cluster")]
pub struct UpArguments {
    #[command(flatten)]
    options: Options,
    /// Read options from a TOML, YAML or JSON file (- is standard input), or take the built-in raft, bft or
    /// both; the command line wins
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl UpArguments {
    /// The options, with those of the file.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid.
    pub fn load(self) -> anyhow::Result<Options> {
        Ok(self.options.or(self.config.as_deref().map(read).transpose()?.unwrap_or_default()))
    }
}

/// Reads a file, or else the built-in configuration of this name. Paths in a file are relative to it.
///
/// # Errors
/// If it cannot be read, or an option is invalid. The error names the line.
fn read(file: &Path) -> anyhow::Result<Options> {
    match BUILT_IN.iter().find(|(name, _)| file.as_os_str() == *name) {
        Some((name, text)) if !file.is_file() => return from_text(name, text),
        _ => anyhow::ensure!(
            file == "-" || file.try_exists().unwrap_or(true),
            "{}: no such file; the built-in configurations are {}",
            file.display(),
            BUILT_IN.map(|(name, _)| name).join(", ")
        ),
    }
    let options: Options = Document::read(file)?.parse(UNITS)?;
    let folder = file::absolute(file)?;
    let folder = folder.parent().unwrap_or(Path::new("/"));
    let resolve = |path: Option<PathBuf>| path.map(|path| folder.join(path));
    Ok(Options {
        ovs_db: resolve(options.ovs_db),
        disk_dir: resolve(options.disk_dir),
        image: resolve(options.image),
        ..options
    })
}

fn from_text(name: &str, text: &str) -> anyhow::Result<Options> {
    Ok(Document::read_from(name, &mut text.as_bytes())?.parse(UNITS)?)
}

pub(super) fn nodes<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u16>, D::Error> {
    checked(from, options::check_nodes)
}

pub(super) fn cpus<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u16>, D::Error> {
    checked(from, options::check_cpus)
}

pub(super) fn shards<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u16>, D::Error> {
    checked(from, options::check_shards)
}

pub(super) fn memory_mib<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    checked(from, options::check_memory)
}

pub(super) fn disk_mib<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u32>, D::Error> {
    checked(from, options::check_disk)
}

pub(super) fn port_base<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u16>, D::Error> {
    checked(from, options::check_port_base)
}

pub(super) fn etcd_port<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u16>, D::Error> {
    checked(from, options::check_etcd_port)
}

pub(super) fn ring_size<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u16>, D::Error> {
    checked(from, options::check_ring_size)
}

pub(super) fn sampling<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    checked(from, tracing::check_sampling)
}

pub(super) fn collector<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    checked(from, tracing::check_collector)
}

/// Checks a value while its line is known.
fn checked<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
    check: impl Fn(T) -> Result<T, String>,
) -> Result<Option<T>, D::Error> {
    check(T::deserialize(from)?).map(Some).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use api::description::{Net, Reads, Services};

    use super::*;
    use crate::creation::AccelOption;

    fn parse(text: &str) -> anyhow::Result<Options> {
        from_text("some.toml", text)
    }

    #[test]
    fn every_option_is_read() {
        let options = parse(
            "nodes = 5\nservices = 'both'\nnet = 'socket'\naccel = 'tcg'\nmemory = 96\ndisk-size = 32\n\
             port-base = 7300\nring-size = 512\npacked = true\n\
             reads = 'lease'\nappend = 'coterie.snapshot=200'\nmachine = 'microvm'\n",
        );
        let options = options.unwrap();
        assert_eq!((options.nodes, options.services), (Some(5), Some(Services::Both)));
        assert_eq!((options.net, options.accel), (Some(Net::Socket), Some(AccelOption::Tcg)));
        assert_eq!((options.memory_mib, options.disk_mib), (Some(96), Some(32)));
        assert_eq!((options.port_base, options.reads), (Some(7300), Some(Reads::Lease)));
        assert_eq!((options.ring_size, options.is_packed), (Some(512), Some(true)));
        assert_eq!(options.append.as_deref(), Some("coterie.snapshot=200"));
        assert_eq!(parse("").unwrap(), Options::default());
        let yaml =
            from_text("-", "memory: 1Gi\ndisk_size: 1.5GiB\ntrace: off\nexport: { mtu: 9kB }");
        let toml = parse("memory = 1024\ndisk-size = 1536\ntrace = 'off'\nexport.mtu = 9000");
        assert_eq!(yaml.unwrap(), toml.unwrap());
    }

    #[test]
    fn errors_name_the_line_and_the_reason() {
        for (text, line, reason) in [
            ("nodes = 4\nnodez = 4", 2, "unknown field `nodez`"),
            ("nodes = 4\n\nnodes = 4", 3, "duplicate key"),
            ("nodes = 0", 1, "1 to 64 nodes"),
            ("nodes = 65", 1, "1 to 64 nodes"),
            ("nodes = 70000", 1, "expected u16"),
            ("nodes = 'four'", 1, "invalid type"),
            ("# disks\ndisk-size = 15", 2, "16 to 65536 MiB"),
            ("memory = 31", 1, "32 to 32768 MiB"),
            ("port-base = 80", 1, "1024 to 59999"),
            ("cpus = 0", 1, "1 to 64 processors"),
            ("shards = 17", 1, "1 to 16 shards"),
            ("cpus = 65", 1, "1 to 64 processors"),
            ("ring-size = 0", 1, "a power of two up to 1024"),
            ("ring-size = 1000", 1, "a power of two up to 1024"),
            ("ring-size = 2048", 1, "a power of two up to 1024"),
            ("net = 'tin-cans'", 1, "unknown variant `tin-cans`"),
            ("services = 'tea'", 1, "unknown variant `tea`"),
            ("packed = 2", 1, "expected a boolean"),
            ("accel = 'now'", 1, "unknown variant `now`"),
            ("is-adversary = true", 1, "unknown field"),
            ("nodes", 1, ""),
        ] {
            let error = parse(text).expect_err(text).to_string();
            assert!(error.starts_with(&format!("some.toml:{line}: ")), "{text}: {error}");
            assert!(error.contains(reason), "{text}: {error}");
        }
        assert!(read(Path::new("there/is/no.toml")).is_err());
    }

    #[test]
    fn the_command_line_takes_precedence() {
        let line = Options { nodes: Some(7), reads: Some(Reads::Index), ..Options::default() };
        let options = line.or(parse("nodes = 4\nservices = 'bft'\nreads = 'lease'").unwrap());
        assert_eq!((options.nodes, options.services), (Some(7), Some(Services::Bft)));
        assert_eq!((options.reads, options.net), (Some(Reads::Index), None));
    }

    #[test]
    fn paths_are_relative_to_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("some.toml");
        fs::write(&file, "image = 'node'\ndisk-dir = '/disks'\n").unwrap();
        let options = read(&file).unwrap();
        assert_eq!(options.image, Some(folder.path().join("node")));
        assert_eq!(options.disk_dir, Some(PathBuf::from("/disks")));
    }

    /// The files in `images/` select the service in their name.
    #[test]
    fn the_examples_are_valid() {
        let images = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../images");
        for (name, services) in
            [("raft", Services::Raft), ("bft", Services::Bft), ("both", Services::Both)]
        {
            let options = read(&images.join(format!("{name}.toml"))).unwrap();
            assert_eq!(options.services, Some(services), "{name}");
            assert_eq!(read(Path::new(name)).unwrap(), options, "it is built in");
        }
    }
}
