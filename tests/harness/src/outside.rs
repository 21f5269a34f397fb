//! The world outside a cluster, on the loopback interface: a DNS server, an authority, and an HTTPS server.

use std::fs;
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::path::{Path, PathBuf, absolute};
use std::process::{Command, Stdio};
use std::thread;

use anyhow::Result;

use crate::{Cluster, Program, TIMEOUT, program, wait};

/// Answers every `GET` with the name that the client has asked for, the version of TLS, `Host` and the path.
const HTTPS_SERVER: &str = "
import http.server, ssl, sys
port, chain, key, newest = sys.argv[1:]
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = f'{self.connection.asked} {self.connection.version()} {self.headers[\"Host\"]} {self.path}'
        self.send_response(200), self.send_header('Content-Length', len(body)), self.end_headers()
        self.wfile.write(body.encode())
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.maximum_version = ssl.TLSVersion[newest]
context.sni_callback = lambda connection, name, _: setattr(connection, 'asked', name)
context.load_cert_chain(chain, key)
server = http.server.ThreadingHTTPServer(('127.0.0.1', int(port)), Handler)
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.handle_error = lambda *_: None
server.serve_forever()";

/// Starts a DNS server by which every name that ends in `.test` has the address 127.0.0.1, and no other name
/// exists. Returns the value for `up --dns`. The server runs until the test ends.
pub fn start_name_server() -> Result<String> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = socket.local_addr()?.to_string();
    let resolve = |name: &str| match name.ends_with(".test") {
        true => Ok(vec![Ipv4Addr::LOCALHOST]),
        false => Err(dns::Problem::NoSuchName),
    };
    thread::spawn(move || {
        let mut query = [0; 1_500];
        while let Ok((bytes, client)) = socket.recv_from(&mut query) {
            // A client repeats a query whose response is lost.
            let _ =
                dns::respond_with(&query[..bytes], resolve).map(|it| socket.send_to(&it, client));
        }
    });
    Ok(address)
}

/// An authority like the public ones: a root with an RSA key, and an intermediate with a P-384 key.
pub struct Authority {
    folder: PathBuf,
}

/// The newest version of TLS that a server speaks.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Newest {
    Tls12,
    Tls13,
}

impl Authority {
    /// Makes an authority with `openssl`, whose files are in this new folder.
    pub fn create(folder: &Path) -> Result<Authority> {
        fs::create_dir_all(folder)?;
        let authority = Authority { folder: absolute(folder)? };
        authority.make("root", "-newkey rsa:2048")?;
        authority.make(
            "issuer",
            "-newkey ec -pkeyopt ec_paramgen_curve:P-384 -CA root.pem -CAkey root.key",
        )?;
        Ok(authority)
    }

    fn make(&self, name: &str, options: &str) -> Result<()> {
        let words = format!(
            "req -x509 -nodes -days 30 -subj /CN={name} -keyout {name}.key -out {name}.pem {options}"
        );
        program::run(Command::new("openssl").current_dir(&self.folder).args(words.split(' ')))
            .map(drop)
    }

    /// The file with the root's certificate.
    pub fn root(&self) -> PathBuf {
        self.folder.join("root.pem")
    }

    /// Lets the nodes of a cluster trust this authority for outside servers.
    pub fn be_trusted_by(&self, cluster: &Cluster) -> Result<()> {
        cluster.run(&["server-ca", "set", "outside", &self.root().to_string_lossy()]).map(drop)
    }

    /// Issues a certificate with an RSA key for a host name. Returns the files of its chain and of its key.
    pub fn issue(&self, host: &str) -> Result<[PathBuf; 2]> {
        let extensions =
            format!("-addext basicConstraints=CA:false -addext subjectAltName=DNS:{host}");
        self.make(
            host,
            &format!("-newkey rsa:2048 -CA issuer.pem -CAkey issuer.key {extensions}"),
        )?;
        let [own, chain, key] =
            ["pem", "chain", "key"].map(|it| self.folder.join(format!("{host}.{it}")));
        fs::write(&chain, [fs::read(own)?, fs::read(self.folder.join("issuer.pem"))?].concat())?;
        Ok([chain, key])
    }

    /// Starts an HTTPS server for a host name on a port, which the cluster has to allow. It answers a `GET`
    /// with `SERVER-NAME TLS-VERSION HOST PATH`, such as `api.test TLSv1.3 api.test:7151 /rates`.
    pub fn serve(&self, host: &str, port: u16, newest: Newest) -> Result<Program> {
        let version = match newest {
            Newest::Tls12 => "TLSv1_2",
            Newest::Tls13 => "TLSv1_3",
        };
        let mut python = Command::new("python3");
        python.args(["-c", HTTPS_SERVER, &port.to_string()]).args(self.issue(host)?).arg(version);
        let server = Program(python.stdin(Stdio::null()).spawn()?);
        await_port(port).map(|()| server)
    }
}

pub(crate) fn await_port(port: u16) -> Result<()> {
    wait::until(&format!("port {port} is open"), TIMEOUT, || {
        Ok(TcpStream::connect(("127.0.0.1", port)).is_ok())
    })
}
