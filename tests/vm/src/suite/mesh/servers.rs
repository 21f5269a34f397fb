//! Other people's servers as instances.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpStream;
use std::path::absolute;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Program, TIMEOUT, wait};

use super::registry::add_instance;
use super::traffic::{call, curl};

/// Python's server speaks HTTP/1.0 and closes each connection, and Node's speaks HTTP/2.
pub fn python_and_node(cluster: &Cluster) -> Result<()> {
    let (python_port, node_port) = (cluster.allow(10)?, cluster.allow(11)?);
    let server = format!("-m http.server {python_port} --bind 127.0.0.1 --directory tests/vm");
    let python = start("python3", &server.split(' ').collect::<Vec<_>>())?.map(Program);
    let script = format!(
        "require('http2').createServer((request, response) => response.end('HTTP/' + request.httpVersion))
         .on('sessionError', () => {{}}).listen({node_port}, '127.0.0.1')"
    );
    let node = start("node", &["-e", &script])?.map(Program);
    if python.is_some() {
        add_when_listening(cluster, "python", "{}", python_port)?;
        let file = call(cluster, 1, "python", "/Cargo.toml", &[])?;
        ensure!(file == fs::read("tests/vm/Cargo.toml")?, "Python sends '{}'", file.escape_ascii());
    }
    if node.is_some() {
        add_when_listening(cluster, "node", r#"{"protocol":"http2"}"#, node_port)?;
        for version in ["--http1.1", "--http2-prior-knowledge"] {
            let body = call(cluster, 2, "node", "/", &[version])?;
            ensure!(body == b"HTTP/2.0", "with {version}, Node sends '{}'", body.escape_ascii());
        }
    }
    Ok(())
}

/// nginx compresses into chunks, and in HTTP/2 takes few streams at a time and few requests per connection.
pub fn nginx(cluster: &Cluster) -> Result<()> {
    const REQUESTS: usize = 24;
    let (http1, http2) = (cluster.allow(12)?, cluster.allow(13)?);
    let (folder, root) = (absolute(cluster.folder())?, absolute("tests/vm")?);
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = temporary.map(|it| format!("{it}_temp_path nginx.tmp;")).concat();
    let settings = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
         http {{
             access_log off; {temporary}
             gzip on; gzip_types *; gzip_proxied any;
             keepalive_requests 3; http2_max_concurrent_streams 2;
             server {{ listen 127.0.0.1:{http1}; listen 127.0.0.1:{http2} http2; root {root:?}; }}
         }}"
    );
    fs::write(folder.join("nginx.conf"), settings)?;
    let words = ["-e", "stderr", "-p", &folder.to_string_lossy(), "-c", "nginx.conf"];
    // If this cannot install it, it is not found.
    Command::new("tests/vm/clients/run").args(["nginx", "0"]).status()?;
    let nginx = start("target/clients/nginx/usr/sbin/nginx", &words)?;
    let Some(_nginx) = nginx.map(Program) else { return Ok(()) };
    add_when_listening(cluster, "nginx", "{}", http1)?;
    add_when_listening(cluster, "nginx2", r#"{"protocol":"http2"}"#, http2)?;
    let file = fs::read(root.join("Cargo.toml"))?;
    for service in ["nginx", "nginx2"] {
        for version in ["--http1.1", "--http2-prior-knowledge"] {
            let reply = call(cluster, 1, service, "/Cargo.toml", &[version, "--compressed", "-i"])?;
            let text = String::from_utf8_lossy(&reply);
            ensure!(
                text.contains("content-encoding: gzip") && reply.ends_with(&file),
                "with {version}, {service} sends {text}"
            );
        }
        let path = format!("/Cargo.toml?[1-{REQUESTS}]");
        let all = call(cluster, 2, service, &path, &["--parallel", "--parallel-immediate"])?;
        ensure!(all.len() == REQUESTS * file.len(), "{service} sends {} bytes at once", all.len());
        let errors = &cluster.mesh(2).get(&format!("health/{service}"))?["instances"][0]["errors"];
        ensure!(errors == 0, "{service} is blamed for {errors} errors");
    }
    Ok(())
}

/// A client verifies the certificate of an instance, which it reaches by the server name and by `CONNECT`.
pub fn tls(cluster: &Cluster) -> Result<()> {
    let (port, folder) = (cluster.allow(14)?, cluster.folder());
    let [key, certificate] = ["key", "crt"].map(|it| format!("{}/tls.{it}", folder.display()));
    let request =
        "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=secure.mesh";
    let words: Vec<_> = request.split(' ').chain(["-keyout", &key, "-out", &certificate]).collect();
    let Some(mut openssl) = start("openssl", &words)? else { return Ok(()) };
    ensure!(openssl.wait()?.success(), "openssl has made no certificate");
    let address = format!("127.0.0.1:{port}");
    let words =
        ["s_server", "-quiet", "-www", "-accept", &address, "-key", &key, "-cert", &certificate];
    let _server = start("openssl", &words)?.map(Program);
    add_when_listening(cluster, "secure", r#"{"protocol":"tcp"}"#, port)?;
    let node = format!("127.0.0.1:{}", cluster.mesh_port(3));
    for way in
        [["--noproxy", "*", "--connect-to", &format!("::{node}")], ["--noproxy", "", "-x", &node]]
    {
        let page = curl(&[&way[..], &["--cacert", &certificate, "https://secure.mesh/"]].concat())?;
        ensure!(page.starts_with(b"<HTML>"), "with {way:?}, the page is '{}'", page.escape_ascii());
    }
    Ok(())
}

/// Starts a program, if it is installed.
fn start(program: &str, words: &[&str]) -> Result<Option<Child>> {
    match Command::new(program).args(words).stdin(Stdio::null()).spawn() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            println!("{program} is not installed, so its server is left out");
            Ok(None)
        }
        child => Ok(Some(child.context(program.to_owned())?)),
    }
}

fn add_when_listening(cluster: &Cluster, service: &str, policy: &str, port: u16) -> Result<()> {
    wait::until(&format!("{service} listens"), TIMEOUT, || {
        Ok(TcpStream::connect(("127.0.0.1", port)).is_ok())
    })?;
    cluster.mesh(1).put(&format!("services/{service}"), policy)?;
    add_instance(cluster, service, "a", port)
}
