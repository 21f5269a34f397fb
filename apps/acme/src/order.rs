//! The requests of one order, from the directory to the certificate.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::Duration;
use serde_json::Value;
use tls::{Certificate, Key, Name};

use crate::{Request, Response, Url, signing};

/// An order fails after so many requests. One usually takes ten.
const REQUESTS_MAX: u32 = 100;
/// The shortest and the longest wait before a status is asked for again, in seconds.
const POLL_SECONDS: core::ops::RangeInclusive<u64> = 1..=30;
/// Maximum size of a chain of certificates in DER.
const CHAIN_MAX_BYTES: usize = 8 * 1_024;
const BAD_NONCE: &str = "urn:ietf:params:acme:error:badNonce";

/// What the next request is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Directory,
    Nonce,
    Account,
    NewOrder,
    Authorization,
    Challenge,
    Status,
    Finalize,
    Certificate,
}

/// What follows a response.
#[derive(PartialEq, Eq, Debug)]
pub enum Progress {
    /// The next request, after this time.
    Next(Duration),
    /// The order has brought this chain, whose first certificate has the order's key and host name.
    Issued(Vec<Certificate>),
}

/// Why an order has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The reason, in printable ASCII.
    pub text: String,
    /// The authority asks to wait for so many seconds.
    pub retry_after: u64,
}

impl From<&str> for Failure {
    fn from(text: &str) -> Failure {
        Failure {
            text: text.replace(|it: char| it != ' ' && !it.is_ascii_graphic(), "?"),
            retry_after: 0,
        }
    }
}

/// An order of a certificate. The caller sends [`Order::request`] and passes on the response, again and
/// again.
#[derive(Debug)]
pub struct Order {
    account_key: Key,
    email: String,
    host: String,
    key: Key,
    step: Step,
    /// Where the next request goes.
    url: Url,
    directory: Value,
    nonce: String,
    account: Option<Url>,
    order: Option<Url>,
    authorization: Option<Url>,
    /// Whether the authority has been asked to validate.
    has_responded: bool,
    requests: u32,
}

impl Order {
    /// Orders a certificate for `host` and `key`. The account is created if the authority does not know its
    /// key, which must be of P-256. That agrees to the authority's terms of service. `email` may be empty.
    pub fn new(directory: Url, account_key: Key, email: &str, host: &str, key: Key) -> Order {
        Order {
            account_key,
            email: email.into(),
            host: host.into(),
            key,
            step: Step::Directory,
            url: directory,
            directory: Value::Null,
            nonce: String::new(),
            account: None,
            order: None,
            authorization: None,
            has_responded: false,
            requests: 0,
        }
    }

    /// The key of the certificate.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// The next request. It takes up to two signatures.
    pub fn request(&self) -> Request {
        let payload = match self.step {
            Step::Directory | Step::Nonce => return Request::new(&self.url, None),
            Step::Account if self.email.is_empty() => r#"{"termsOfServiceAgreed":true}"#.into(),
            Step::Account => {
                let contact = Value::from(format!("mailto:{}", self.email));
                format!(r#"{{"termsOfServiceAgreed":true,"contact":[{contact}]}}"#)
            }
            Step::NewOrder => {
                format!(
                    r#"{{"identifiers":[{{"type":"dns","value":{}}}]}}"#,
                    Value::from(&*self.host)
                )
            }
            Step::Challenge => "{}".into(),
            Step::Finalize => {
                let request = self.key.signing_request(&[Name::Host(self.host.clone())]);
                format!(r#"{{"csr":"{}"}}"#, signing::encode(&request))
            }
            Step::Authorization | Step::Status | Step::Certificate => String::new(),
        };
        let body = signing::sign(
            &self.account_key,
            self.account.as_ref(),
            &self.nonce,
            &self.url,
            &payload,
        );
        Request::new(&self.url, Some(&body))
    }

    /// Takes the response to the last request.
    ///
    /// # Errors
    /// If the order has failed. It must then be dropped.
    pub fn handle_response(&mut self, response: &Response) -> Result<Progress, Failure> {
        self.requests += 1;
        if self.requests >= REQUESTS_MAX {
            return Err("the authority has not finished the order after 100 requests".into());
        }
        if let Some(nonce) = response
            .field("replay-nonce")
            .filter(|it| it.bytes().all(|it| base::host::is_plain(&it)))
        {
            self.nonce = nonce.into();
        }
        let document: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let retry_after = response.field("retry-after").and_then(|it| it.parse().ok()).unwrap_or(0);
        match response.status {
            200..300 if self.step == Step::Certificate => {
                self.check(&response.body).map(Progress::Issued)
            }
            200..300 => {
                let must_wait = self.advance(&document, response.field("location"))?;
                let seconds = retry_after.clamp(*POLL_SECONDS.start(), *POLL_SECONDS.end());
                Ok(Progress::Next(Duration::from_secs(if must_wait { seconds } else { 0 })))
            }
            _ if document["type"] == BAD_NONCE => Ok(Progress::Next(Duration::ZERO)),
            status => {
                let what = format!("{} answers with status {status}", self.url.as_str());
                Err(Failure { retry_after, ..explain(&what, &document) })
            }
        }
    }

    /// Chooses the next request. Returns whether it has to wait for the authority.
    fn advance(&mut self, document: &Value, location: Option<&str>) -> Result<bool, Failure> {
        let status = document["status"].as_str().unwrap_or_default();
        let (step, url) = match self.step {
            Step::Directory => {
                self.directory = document.clone();
                (Step::Nonce, url_in(&document["newNonce"]))
            }
            Step::Nonce => (Step::Account, url_in(&self.directory["newAccount"])),
            Step::Account => {
                self.account = location.and_then(Url::parse);
                (Step::NewOrder, self.account.as_ref().and(url_in(&self.directory["newOrder"])))
            }
            Step::NewOrder => {
                self.order = location.and_then(Url::parse);
                self.authorization = url_in(&document["authorizations"][0]);
                (Step::Authorization, self.authorization.clone())
            }
            Step::Authorization => self.after_authorization(status, document)?,
            Step::Challenge => {
                self.has_responded = true;
                (Step::Authorization, self.authorization.clone())
            }
            Step::Status | Step::Finalize | Step::Certificate => match status {
                "ready" => (Step::Finalize, url_in(&document["finalize"])),
                "pending" | "processing" => (Step::Status, self.order.clone()),
                "valid" => (Step::Certificate, url_in(&document["certificate"])),
                _ => {
                    return Err(explain(
                        "the authority has given up the order",
                        &document["error"],
                    ));
                }
            },
        };
        let must_wait = step == self.step
            || matches!((self.step, step), (Step::Challenge, _) | (Step::Finalize, Step::Status));
        self.url = url.ok_or_else(|| {
            explain(
                &format!(
                    "{} does not answer as ACME requires; check the directory",
                    self.url.as_str()
                ),
                &Value::Null,
            )
        })?;
        self.step = step;
        Ok(must_wait)
    }

    fn after_authorization(
        &self,
        status: &str,
        document: &Value,
    ) -> Result<(Step, Option<Url>), Failure> {
        let mut challenges = document["challenges"].as_array().into_iter().flatten();
        match (status, challenges.find(|it| it["type"] == "http-01")) {
            ("valid", _) => Ok((Step::Status, self.order.clone())),
            (_, None) => Err("the authority does not offer the challenge http-01".into()),
            ("pending", Some(challenge))
                if !self.has_responded && challenge["status"] == "pending" =>
            {
                Ok((Step::Challenge, url_in(&challenge["url"])))
            }
            ("pending", Some(_)) => Ok((Step::Authorization, self.authorization.clone())),
            (_, Some(challenge)) => Err(explain(
                "the validation has failed; port 80 of the host name must lead to the front door",
                &challenge["error"],
            )),
        }
    }

    fn check(&self, pem: &[u8]) -> Result<Vec<Certificate>, Failure> {
        let chain = Certificate::parse_all(pem).unwrap_or_default();
        let is_ordered = |it: &Certificate| {
            it.has_key(&self.key) && it.names() == [Name::Host(self.host.clone())]
        };
        if !chain.first().is_some_and(is_ordered) {
            Err("the authority has sent another certificate than the one that was ordered".into())
        } else if chain.iter().map(|it| it.0.len()).sum::<usize>() > CHAIN_MAX_BYTES {
            Err("the chain of certificates has more than 8 KiB".into())
        } else {
            Ok(chain)
        }
    }
}

fn url_in(value: &Value) -> Option<Url> {
    Url::parse(value.as_str()?)
}

/// A failure with what the authority says in a problem document (RFC 7807).
fn explain(what: &str, problem: &Value) -> Failure {
    match problem["detail"].as_str() {
        Some(detail) => format!("{what}: {detail}").as_str().into(),
        None => what.into(),
    }
}
