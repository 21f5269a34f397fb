//! JSON Web Signatures (RFC 7515) with `ES256`.

use alloc::format;
use alloc::string::String;

use base64ct::{Base64UrlUnpadded, Encoding};
use crypto::Digest;
use tls::Key;

use crate::Url;

pub(crate) fn encode(bytes: &[u8]) -> String {
    Base64UrlUnpadded::encode_string(bytes)
}

/// The public key, in the canonical form of RFC 7638.
fn web_key(key: &Key) -> String {
    let [x, y] = key.coordinates().map(|it| encode(&it));
    format!(r#"{{"crv":"P-256","kty":"EC","x":"{x}","y":"{y}"}}"#)
}

/// The hash by which an authority knows the key of an account (RFC 7638). The key must be of P-256.
pub fn thumbprint(key: &Key) -> String {
    encode(&Digest::of(web_key(key).as_bytes()).0)
}

/// The body of a `POST`. Until the account has a URL, it is identified by its key. `nonce` is in base64url.
pub(crate) fn sign(
    key: &Key,
    account: Option<&Url>,
    nonce: &str,
    url: &Url,
    payload: &str,
) -> String {
    let signer = match account {
        Some(account) => format!(r#""kid":"{}""#, account.as_str()),
        None => format!(r#""jwk":{}"#, web_key(key)),
    };
    let header =
        format!(r#"{{"alg":"ES256",{signer},"nonce":"{nonce}","url":"{}"}}"#, url.as_str());
    let [protected, payload] = [&header, payload].map(|it| encode(it.as_bytes()));
    let signature =
        encode(&key.sign_es256(format!("{protected}.{payload}").as_bytes()).unwrap_or_default());
    format!(r#"{{"protected":"{protected}","payload":"{payload}","signature":"{signature}"}}"#)
}
