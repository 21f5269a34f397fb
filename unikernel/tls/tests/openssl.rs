//! Handshakes with the program `openssl`, and with the keys and certificates that it makes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crypto::Random;
use tempfile::TempDir;
use tls::{Certificate, Client, Error, Expected, Identity, Invalid, Key, Server, Session};

const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P384: &str = "ec -pkeyopt ec_paramgen_curve:P-384";
const VERSIONS: [&str; 2] = ["-tls1_2", "-tls1_3"];

/// A folder with keys and certificates. `NAME.pem` is a certificate, and `NAME.key` its key.
struct Folder(TempDir);

/// A program that ends with the test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Folder {
    fn new() -> Folder {
        Folder(TempDir::new().unwrap())
    }

    fn openssl(&self, words: &str) -> Command {
        let mut command = Command::new("openssl");
        command.args(words.split_whitespace()).current_dir(self.0.path());
        command
    }

    fn start(&self, words: &str) -> Running {
        let mut command = self.openssl(words);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        Running(command.spawn().expect("openssl is installed"))
    }

    /// Makes a key of this kind, and a certificate with its name as the common name.
    fn make(&self, name: &str, kind: &str, options: &str) {
        let files = format!("-subj /O=test/CN={name} -keyout {name}.key -out {name}.pem");
        let words = format!("req -x509 -nodes -newkey {kind} {files} {options}");
        let output = self.openssl(&words).output().expect("openssl is installed");
        assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Makes a certificate for a client, or for the server `a.test`.
    fn issue(&self, name: &str, kind: &str, issuer: &str, options: &str) {
        let leaf = "-addext basicConstraints=CA:false -addext subjectAltName=DNS:a.test";
        self.make(name, kind, &format!("-CA {issuer}.pem -CAkey {issuer}.key {leaf} {options}"));
    }

    fn read(&self, file: &str) -> Vec<u8> {
        std::fs::read(self.0.path().join(file)).unwrap()
    }

    fn certificate(&self, name: &str) -> Certificate {
        Certificate::parse_all(&self.read(&format!("{name}.pem"))).unwrap().remove(0)
    }

    /// A date at which all certificates are valid.
    fn date(&self) -> u64 {
        self.certificate("root").validity().unwrap().start() + 3_600
    }

    fn identity(&self, name: &str) -> Identity {
        let key = Key::parse(&self.read(&format!("{name}.key"))).unwrap();
        assert!(self.certificate(name).has_key(&key));
        Identity::new(&[self.certificate(name)], key)
    }

    /// A session of a server with the certificate `server`, which trusts `root`.
    fn session(&self) -> Session {
        let server = Server::new(self.identity("server"), vec![], &[], &[]);
        let mut session = server.accept(Random::predictable(1));
        session.trust(vec![[self.certificate("root")].into()], self.date());
        session
    }

    /// Lets `openssl s_client` connect with these options, and exchanges a line in each direction.
    fn accept(&self, mut session: Session, options: &str) -> Result<Session, Error> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = format!("-connect {}", listener.local_addr().unwrap());
        let checks = "-CAfile root.pem -verify_return_error";
        let mut client = self.start(&format!("s_client -quiet {to} {checks} {options}"));
        client.0.stdin.as_mut().unwrap().write_all(b"ping\n").unwrap();
        let mut socket = listener.accept().unwrap().0;
        assert_eq!(converse(&mut session, &mut socket, b"pong\n")?, b"ping\n");
        let mut line = String::new();
        BufReader::new(client.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "pong\n");
        Ok(session)
    }

    /// Connects to `openssl s_server` with these options, which answers a line with its reverse.
    fn connect(&self, identity: Option<Identity>, options: &str) -> Result<(), Error> {
        let mut server = self.start(&format!("s_server -rev -accept 127.0.0.1:0 {options}"));
        let mut lines = BufReader::new(server.0.stdout.as_mut().unwrap()).lines();
        let address = lines.find_map(|it| Some(it.ok()?.strip_prefix("ACCEPT ")?.to_owned()));
        let mut socket = TcpStream::connect(address.expect("the server starts")).unwrap();
        let client = Client { anchors: vec![self.certificate("root")], identity, protocols: &[] };
        let expected = Expected { host: "a.test".into(), uri: None };
        let mut session = client.connect(expected, self.date(), Random::predictable(1))?;
        assert_eq!(converse(&mut session, &mut socket, b"ping\n")?, b"gnip\n");
        Ok(())
    }
}

/// Shakes hands, sends a line, and returns the first data of the peer.
fn converse(session: &mut Session, socket: &mut TcpStream, line: &[u8]) -> Result<Vec<u8>, Error> {
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let (mut unsent, mut buffer, mut count) = (line, [0; 4096], 0);
    loop {
        session.feed(&buffer[..count])?;
        if !unsent.is_empty() {
            unsent = &unsent[session.send(unsent)..];
        }
        // A peer that has refused the handshake may be gone, and its alert is still to be read.
        let _ = socket.write_all(session.output());
        session.sent(session.output().len());
        if !session.plain().is_empty() {
            return Ok(session.plain().into());
        }
        count = socket.read(&mut buffer).unwrap();
        assert!(count > 0, "the peer has closed the connection");
    }
}

/// The authority `root`, and the certificates `server` and `client` from it, all with P-256.
fn usual() -> Folder {
    let folder = Folder::new();
    folder.make("root", P256, "");
    folder.issue("server", P256, "root", "");
    folder.issue("client", P256, "root", "");
    folder
}

#[test]
fn both_versions_work_in_both_roles_with_each_cipher() {
    let folder = usual();
    for options in [
        "-tls1_2 -cipher ECDHE-ECDSA-CHACHA20-POLY1305",
        "-tls1_2 -cipher ECDHE-ECDSA-AES128-GCM-SHA256 -groups P-256",
        "-tls1_3 -ciphersuites TLS_CHACHA20_POLY1305_SHA256",
        "-tls1_3 -ciphersuites TLS_AES_128_GCM_SHA256 -groups P-256",
    ] {
        assert_eq!(folder.accept(folder.session(), options).unwrap().fingerprint(), None);
        let server = format!("{options} -cert server.pem -key server.key");
        folder.connect(None, &server).unwrap();
    }
}

#[test]
fn both_versions_have_client_certificates() {
    let folder = usual();
    for version in VERSIONS {
        let options = format!("{version} -cert client.pem -key client.key");
        let session = folder.accept(folder.session(), &options).unwrap();
        assert_eq!(session.fingerprint(), Some(folder.certificate("client").fingerprint()));
        let demand = "-Verify 1 -verify_return_error -CAfile root.pem";
        let server = format!("{version} {demand} -cert server.pem -key server.key");
        folder.connect(Some(folder.identity("client")), &server).unwrap();
    }
}

#[test]
fn a_refusal_names_its_cause() {
    let folder = usual();
    folder.make("other", P256, "");
    for (options, cause) in [
        ("-tls1_1 -cipher DEFAULT@SECLEVEL=0", "needs TLS 1.2"),
        ("-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA256", "needs ECDHE"),
        ("-tls1_2 -cipher AES128-GCM-SHA256", "the peer needs"),
        ("-groups P-521", "needs the key exchange"),
        ("-tls1_2 -CAfile other.pem", "does not trust"),
        ("-tls1_3 -CAfile other.pem", "does not trust"),
        ("-verify_hostname b.test", "another name"),
        ("-attime 4000000000", "the dates"),
    ] {
        let error = folder.accept(folder.session(), options).unwrap_err().to_string();
        assert!(error.contains(cause), "{options}: {error}");
    }
}

#[test]
fn clients_and_servers_may_have_rsa_or_p384() {
    let folder = usual();
    for (kind, schemes) in [
        (P384, &["ECDSA+SHA384"][..]),
        ("rsa:2048", &["rsa_pss_rsae_sha256", "rsa_pss_rsae_sha384", "rsa_pss_rsae_sha512"]),
        ("rsa:4096", &["rsa_pss_rsae_sha256"]),
    ] {
        folder.issue("peer", kind, "root", "");
        for (version, scheme) in VERSIONS.iter().flat_map(|it| schemes.iter().map(move |s| (it, s)))
        {
            let own = format!("{version} -cert peer.pem -key peer.key");
            let client = format!("{own} -client_sigalgs {scheme}");
            let session = folder.accept(folder.session(), &client).unwrap();
            assert!(matches!(session.voucher(), Some(Ok(_))), "{kind} {client}");
            // In TLS 1.2, a server needs the curve of its key among the client's key exchanges.
            if (kind, *version) != (P384, "-tls1_2") {
                folder.connect(None, &format!("{own} -sigalgs {scheme}")).unwrap();
            }
        }
    }
    for scheme in ["RSA+SHA256", "RSA+SHA384", "RSA+SHA512"] {
        let own = "-tls1_2 -cert peer.pem -key peer.key";
        let session = folder.accept(folder.session(), &format!("{own} -client_sigalgs {scheme}"));
        assert!(matches!(session.unwrap().voucher(), Some(Ok(_))), "{scheme}");
        folder.connect(None, &format!("{own} -sigalgs {scheme}")).unwrap();
    }
}

#[test]
fn authorities_may_sign_with_rsa_or_p384_and_any_sha2() {
    let folder = Folder::new();
    let pss = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest";
    for (kind, paddings) in [(P256, &[""][..]), (P384, &[""]), ("rsa:3072", &["", pss])] {
        folder.make("root", kind, "");
        let root = [folder.certificate("root")];
        for (padding, hash) in paddings.iter().flat_map(|it| [1, 256, 384, 512].map(|h| (it, h))) {
            folder.issue("client", P256, "root", &format!("-sha{hash} {padding}"));
            let mut chain = [folder.certificate("client")];
            let is_trusted = Certificate::is_trusted(&chain, &root, folder.date());
            assert_eq!(is_trusted, hash != 1, "{kind} {padding} SHA-{hash}");
            *chain[0].0.last_mut().unwrap() ^= 1;
            assert!(!Certificate::is_trusted(&chain, &root, folder.date()));
        }
    }
}

#[test]
fn a_short_key_of_rsa_is_refused() {
    let folder = usual();
    folder.issue("peer", "rsa:1024", "root", "");
    for version in VERSIONS {
        let own = format!("{version} -cipher DEFAULT@SECLEVEL=0 -cert peer.pem -key peer.key");
        assert!(folder.accept(folder.session(), &own).unwrap_err().is_distrust());
        assert!(folder.connect(None, &own).unwrap_err().is_distrust());
    }
}

#[test]
fn an_own_key_may_be_of_p384_but_not_of_rsa() {
    let folder = usual();
    let traditional =
        || folder.openssl("pkey -traditional -in server.key").output().unwrap().stdout;
    folder.issue("server", P384, "root", "");
    assert!(folder.certificate("server").has_key(&Key::parse(&traditional()).unwrap()));
    for version in VERSIONS {
        folder.accept(folder.session(), version).unwrap();
    }
    for (kind, error) in
        [("rsa:2048", Invalid::RsaKey), ("ec -pkeyopt ec_paramgen_curve:P-521", Invalid::Key)]
    {
        folder.issue("server", kind, "root", "");
        for pem in [folder.read("server.key"), traditional()] {
            assert_eq!(Key::parse(&pem).unwrap_err(), error);
        }
    }
}

#[test]
fn the_addresses_in_a_certificate_are_read() {
    let folder = Folder::new();
    folder.make(
        "a",
        P256,
        "-addext subjectAltName=critical,IP:10.0.0.1,DNS:four,IP:::1,IP:10.0.0.2",
    );
    assert_eq!(
        folder.certificate("a").addresses(),
        [[10, 0, 0, 1], [10, 0, 0, 2]].map(Ipv4Addr::from)
    );
    folder.make("b", P256, "");
    assert!(folder.certificate("b").addresses().is_empty());
}

#[test]
fn an_authority_vouches_for_the_one_name_of_a_client() {
    let folder = usual();
    folder.make("issuer", P384, "-CA root.pem -CAkey root.key");
    let vouch = |options: &str| {
        folder.issue("shop", P256, "issuer", options);
        let own = "-cert shop.pem -key shop.key -cert_chain issuer.pem";
        let voucher = folder.accept(folder.session(), own).unwrap().voucher().cloned().unwrap();
        voucher.map(|it| it.name).map_err(|it| it.to_string())
    };
    assert_eq!(vouch("-addext extendedKeyUsage=clientAuth"), Ok(Some("shop".into())));
    assert_eq!([vouch("-subj /CN=shop/CN=bank"), vouch("-subj /O=shop")], [Ok(None), Ok(None)]);
    assert!(vouch("-addext extendedKeyUsage=serverAuth").unwrap_err().contains("key usage"));
    // A client's own certificate cannot vouch for another name.
    folder.issue("bank", P256, "client", "");
    let own = "-cert bank.pem -key bank.key -cert_chain client.pem";
    assert!(matches!(folder.accept(folder.session(), own).unwrap().voucher(), Some(Err(_))));
}

#[test]
fn only_a_usable_authority_is_taken() {
    let folder = usual();
    assert_eq!(folder.certificate("client").check_authority(), Err(Invalid::NoAuthority));
    for (kind, is_good) in
        [(P256, true), (P384, true), ("rsa:2048", true), ("rsa:1024", false), ("ed25519", false)]
    {
        folder.make("root", kind, "");
        let expected = if is_good { Ok(()) } else { Err(Invalid::AuthorityKey) };
        assert_eq!(folder.certificate("root").check_authority(), expected, "{kind}");
    }
}
