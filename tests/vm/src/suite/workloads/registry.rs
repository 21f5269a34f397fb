//! Programs from an OCI registry: Debian's build of the reference implementation, on loopback.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Program, TIMEOUT, program, wait};
use serde_json::{Value, json};

use super::expect_answer;
use crate::suite::{SKIPPED, WORKER, World, require, require_guests};

const REGISTRY: &str = "target/clients/docker-registry/usr/bin/docker-registry";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
/// The only account: as it is typed, in Base64, and with bcrypt.
const ACCOUNT: &str = "test:test";
const ACCOUNT_BASE64: &str = "dGVzdDp0ZXN0";
const ACCOUNT_HASH: &str = "test:$2b$04$lBpTQJHQudu/aT2I1cnUC.orDPf5hII7fc2t.9ZbeSsmMlunQQcvy";

/// `run` pulls a WebAssembly artifact and an image with layers, logs in, and notices a damaged download.
pub fn is_pulled(world: &mut World) -> Result<()> {
    require_guests()?;
    let cluster = &world.boot(&["--nodes", "1"])?;
    let registry = Registry::start(&world.folder, cluster.spare_port(1))?;
    let run = |version: &str, options: &[&str]| {
        let reference = format!("{}/shop/web{version}", registry.address);
        let mut command = cluster.command(&["run", &reference]);
        program::run(
            command.args(options).env("DOCKER_CONFIG", &registry.folder).env("no_proxy", "*"),
        )
    };
    let refuses = |version: &str, text: &str| {
        let result = run(version, &["--name", "refused"]);
        ensure!(
            result.as_ref().is_err_and(|it| it.to_string().contains(text)),
            "no '{text}': {result:?}"
        );
        Ok(())
    };
    let manifest = registry.push_artifact("1")?;
    registry.push_image("2")?;

    refuses(":1", "login")?;
    let logins = json!({ "auths": { &registry.address: { "auth": ACCOUNT_BASE64 } } });
    registry.write("config.json", &logins)?;
    run(":1", &[])?;
    run(&format!("@{manifest}"), &["--name", "pinned"])?;
    run(":2", &["--name", "layered"])?;
    for name in ["web", "pinned", "layered"] {
        expect_answer(cluster, name, "/count", "1")?;
    }
    expect_answer(cluster, "layered", "/", "image")?;
    let images = json!({ "filed": { "oci": format!("{}/shop/web:2", registry.address) } });
    let file = json!({ "images": images, "containers": { "filed": { "image": "filed" } } });
    let mut apply = cluster.command(&["apply"]);
    apply.arg(registry.write("application.json", &file)?);
    program::run(apply.env("DOCKER_CONFIG", &registry.folder).env("no_proxy", "*"))?;
    expect_answer(cluster, "filed", "/", "image")?;

    refuses(":3", "manifest unknown")?;
    registry.damage(WORKER.as_ref())?;
    refuses(":1", "digest")
}

/// A registry with the repository `shop/web`.
struct Registry {
    folder: PathBuf,
    address: String,
    _server: Program,
}

impl Registry {
    fn start(folder: &Path, port: u16) -> Result<Registry> {
        let status = Command::new("tests/vm/clients/run").arg("docker-registry").status()?;
        require(status.code() != Some(SKIPPED), "Debian's package docker-registry")?;
        let (folder, address) = (std::path::absolute(folder)?, format!("127.0.0.1:{port}"));
        let settings = json!({
            "version": "0.1",
            "log": { "level": "error" },
            "http": { "addr": address },
            "storage": { "filesystem": { "rootdirectory": folder } },
            "auth": { "htpasswd": { "realm": "test", "path": folder.join("accounts") } },
        });
        fs::write(folder.join("accounts"), ACCOUNT_HASH)?;
        fs::write(folder.join("registry.yaml"), settings.to_string())?;
        let server =
            Command::new(REGISTRY).arg("serve").arg(folder.join("registry.yaml")).spawn()?;
        wait::retry("the registry listens", TIMEOUT, || Ok(harness::tcp::connect(port, TIMEOUT)?))?;
        Ok(Registry { folder, address, _server: Program(server) })
    }

    /// The layout of `wkg oci push`. Returns the digest of the manifest.
    fn push_artifact(&self, tag: &str) -> Result<String> {
        let layer = self.push_blob(WORKER.as_ref(), "application/wasm")?;
        let config =
            json!({ "architecture": "wasm", "os": "wasip1", "layerDigests": [layer["digest"]] });
        self.push_manifest(tag, "application/vnd.wasm.config.v0+json", &config, &layer)
    }

    /// The layout of `docker build` from `scratch`.
    fn push_image(&self, tag: &str) -> Result<String> {
        let archive = self.folder.join("layer.tar.gz");
        program::run(Command::new("tar").arg("-czf").arg(&archive).arg(WORKER))?;
        let layer = self.push_blob(&archive, "application/vnd.oci.image.layer.v1.tar+gzip")?;
        let start = json!({ "Entrypoint": [format!("/{WORKER}")], "Env": ["VERSION=image"] });
        let config = json!({ "architecture": "wasm", "os": "wasip1", "config": start });
        self.push_manifest(tag, "application/vnd.oci.image.config.v1+json", &config, &layer)
    }

    fn push_manifest(
        &self,
        tag: &str,
        kind: &str,
        config: &Value,
        layer: &Value,
    ) -> Result<String> {
        let config = self.push_blob(&self.write("image.json", config)?, kind)?;
        let manifest = json!({
            "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer],
        });
        let file = self.write("manifest.json", &manifest)?;
        put(&self.url(&format!("manifests/{tag}")), &file, MANIFEST)?;
        Ok(format!("sha256:{}", sha256(&file)?))
    }

    /// Returns its descriptor.
    fn push_blob(&self, file: &Path, kind: &str) -> Result<Value> {
        let begin = ["--request", "POST", "--write-out", "%header{location}"];
        let upload = program::run(curl(&self.url("blobs/uploads/")).args(begin))?;
        let digest = format!("sha256:{}", sha256(file)?);
        put(&format!("{upload}&digest={digest}"), file, "application/octet-stream")?;
        Ok(json!({ "mediaType": kind, "digest": digest, "size": file.metadata()?.len() }))
    }

    /// Flips a bit in the registry's copy of a file.
    fn damage(&self, file: &Path) -> Result<()> {
        let (hex, mut bytes) = (sha256(file)?, fs::read(file)?);
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        let copy = format!("docker/registry/v2/blobs/sha256/{}/{hex}/data", &hex[..2]);
        Ok(fs::write(self.folder.join(copy), bytes)?)
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}/v2/shop/web/{path}", self.address)
    }

    fn write(&self, name: &str, document: &Value) -> Result<PathBuf> {
        let file = self.folder.join(name);
        fs::write(&file, document.to_string())?;
        Ok(file)
    }
}

fn curl(url: &str) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail-with-body", "--noproxy", "*", "--user", ACCOUNT, url]);
    curl
}

fn put(url: &str, file: &Path, kind: &str) -> Result<()> {
    let header = format!("Content-Type: {kind}");
    program::run(curl(url).args(["--header", &header, "--upload-file"]).arg(file)).map(drop)
}

fn sha256(file: &Path) -> Result<String> {
    Ok(program::run(Command::new("sha256sum").arg(file))?.chars().take(64).collect())
}
