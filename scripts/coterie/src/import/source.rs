//! The connection to the etcd that is imported.

use std::cell::{Cell, RefCell};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use hostkit::arguments::absolute_file;
use hostkit::program::UsageError;
use serde_json::{Value, json};

use super::gateway::{self, FAILED_PRECONDITION, Gateway, TIMEOUT, UNAUTHENTICATED};

/// `--disable` keeps out the user's settings. The rest comes as input, since command lines are public.
const CURL_OPTIONS: &str = "--disable --silent --show-error --globoff --http1.1 --noproxy * \
    --write-out %{http_code} --config -";
const PASSWORD_ADVICE: &str = "give the password with --password-file, or in ETCDCTL_PASSWORD";

#[derive(Debug, Default, clap::Args)]
#[group(skip)]
pub(super) struct Options {
    /// A member of the etcd cluster: `[http[s]://]HOST[:PORT]`
    #[arg(value_name = "URL")]
    pub(super) url: String,
    /// The authority of etcd's certificate (default: those of this computer)
    #[arg(long, value_name = "FILE", value_parser = absolute_file())]
    pub(super) cacert: Option<PathBuf>,
    /// A client certificate for etcd
    #[arg(long, value_name = "FILE", value_parser = absolute_file(), requires = "key")]
    pub(super) cert: Option<PathBuf>,
    /// The key of that certificate
    #[arg(long, value_name = "FILE", value_parser = absolute_file(), requires = "cert")]
    pub(super) key: Option<PathBuf>,
    /// A user of etcd
    #[arg(long, value_name = "NAME")]
    pub(super) user: Option<String>,
    /// The file with that user's password (or the password in ETCDCTL_PASSWORD)
    #[arg(long, value_name = "FILE", value_parser = absolute_file(), requires = "user")]
    pub(super) password_file: Option<PathBuf>,
}

impl Options {
    /// The URL with its scheme and port. Errors do not quote it, as it may contain a password.
    pub(super) fn origin(&self) -> Result<String, UsageError> {
        let wants_tls = self.cacert.is_some() || self.cert.is_some();
        let default = if wants_tls { "https" } else { "http" };
        let (scheme, host) = self.url.split_once("://").unwrap_or((default, &self.url));
        let host = host.trim_end_matches('/');
        let with_port = host.rsplit_once(':').filter(|_| !host.ends_with(']'));
        let (host, port) = with_port.unwrap_or((host, "2379"));
        let is_host = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
            None => host.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it)),
        };
        let is_valid = is_host && !host.is_empty() && port.parse::<std::num::NonZeroU16>().is_ok();
        match scheme {
            "http" if wants_tls => Err(UsageError("--cacert and --cert need https://".into())),
            "http" | "https" if is_valid => Ok(format!("{scheme}://{host}:{port}")),
            _ => Err(UsageError("name one member of etcd, as [http[s]://]HOST[:PORT]".into())),
        }
    }

    /// The request for a token.
    fn login(&self) -> Result<Option<String>> {
        let Some(name) = &self.user else { return Ok(None) };
        ensure!(!name.contains(':'), UsageError(format!("--user takes a name; {PASSWORD_ADVICE}")));
        let password = match &self.password_file {
            Some(path) => {
                let read = || gateway::read_bounded(fs::File::open(path)?);
                String::from_utf8(read().with_context(|| format!("{}", path.display()))?)?
            }
            None => env::var("ETCDCTL_PASSWORD").or(Err(UsageError(PASSWORD_ADVICE.into())))?,
        };
        let password = password.trim_end_matches(['\r', '\n']);
        Ok(Some(json!({ "name": name, "password": password }).to_string()))
    }
}

pub(super) struct Source<'a> {
    options: &'a Options,
    origin: String,
    agent: ureq::Agent,
    login: Option<String>,
    token: RefCell<Option<String>>,
    /// Until then a failure is more likely a wrong option than an election.
    has_answered: Cell<bool>,
}

impl Source<'_> {
    /// Checks the options, but does not connect yet.
    pub(super) fn new(options: &Options) -> Result<Source<'_>> {
        let config = ureq::Agent::config_builder().proxy(None).http_status_as_error(false);
        let agent = config.max_redirects(0).timeout_global(Some(TIMEOUT)).build().into();
        let origin = options.origin()?;
        let login = options.login()?;
        Ok(Source { options, origin, agent, login, token: None.into(), has_answered: false.into() })
    }

    fn authenticate(&self) -> Result<()> {
        let Some(login) = &self.login else { return Ok(()) };
        self.token.take();
        match self.send("auth/authenticate", login) {
            // It has no users. Its own clients go on, too.
            Err(error) if gateway::code(&error) == Some(FAILED_PRECONDITION) => {}
            answer => *self.token.borrow_mut() = answer?["token"].as_str().map(String::from),
        }
        Ok(())
    }

    fn send(&self, path: &str, body: &str) -> Result<Value> {
        let url = format!("{}/v3/{path}", self.origin);
        if url.starts_with("https") {
            return self.send_encrypted(&url, body);
        }
        let mut request = self.agent.post(url);
        if let Some(token) = &*self.token.borrow() {
            request = request.header("Authorization", token);
        }
        let (head, body) = request.send(body)?.into_parts();
        gateway::parse(head.status.as_u16(), &gateway::read_bounded(body.into_reader())?)
    }

    /// Most clients of etcd have RSA keys, with which the TLS of this program cannot sign.
    fn send_encrypted(&self, url: &str, body: &str) -> Result<Value> {
        let input = self.curl_input(url, body)?;
        let mut command = Command::new("curl");
        command.args(CURL_OPTIONS.split(' ')).stdin(Stdio::piped());
        let curl = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut curl = curl.context("https needs the program curl; install it")?;
        // If it has ended, its own message says why.
        let _ = curl.stdin.take().expect("it is piped").write_all(input.as_bytes());
        // If that is too much, the closed pipe ends curl.
        let output = gateway::read_bounded(curl.stdout.take().expect("it is piped"));
        let end = curl.wait_with_output()?;
        let output = output?;
        let complaint = end.stderr.split(|byte| *byte == b'\n').next().unwrap_or_default();
        ensure!(end.status.success(), "{}", gateway::shown(complaint));
        let (body, status) =
            output.split_last_chunk::<3>().context("curl has printed no status")?;
        gateway::parse(str::from_utf8(status)?.parse()?, body)
    }

    fn curl_input(&self, url: &str, body: &str) -> Result<String> {
        let path = |it: &Option<PathBuf>| it.as_ref().map(|it| it.to_string_lossy().into_owned());
        let settings = [
            ("url", Some(url.into())),
            ("data-raw", Some(body.into())),
            ("max-time", Some(TIMEOUT.as_secs().to_string())),
            ("header", self.token.borrow().as_ref().map(|it| format!("Authorization: {it}"))),
            ("cacert", path(&self.options.cacert)),
            // A colon would start a passphrase.
            ("cert", path(&self.options.cert).map(|it| it.replace(':', "\\:"))),
            ("key", path(&self.options.key)),
        ];
        let line = |(name, value): (&str, Option<String>)| {
            let Some(value) = value else { return Ok(String::new()) };
            ensure!(!value.contains(char::is_control), "a path or a token has control characters");
            Ok(format!("{name} = \"{}\"\n", value.replace('\\', "\\\\").replace('"', "\\\"")))
        };
        settings.into_iter().map(line).collect()
    }
}

impl Gateway for Source<'_> {
    fn post(&self, path: &str, body: &str) -> Result<Value> {
        let with_new_token = || self.authenticate().and_then(|()| self.send(path, body));
        let attempt = || match self.send(path, body) {
            Err(error) if gateway::code(&error) == Some(UNAUTHENTICATED) => with_new_token(),
            answer => answer,
        };
        let is_first = !self.has_answered.replace(true);
        let answer = if is_first { with_new_token() } else { gateway::retry(attempt) };
        let may_need_tls = is_first && !self.origin.starts_with("https");
        answer.map_err(|error| match gateway::code(&error) {
            None if may_need_tls => error.context(format!("etcd at {} (without TLS)", self.origin)),
            _ => error.context(format!("etcd at {}", self.origin)),
        })
    }
}
