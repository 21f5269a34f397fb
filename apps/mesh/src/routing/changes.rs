//! Rewrites, redirects and changes of header fields.
//!
//! Values that would corrupt a message are ignored, although the registry does not accept them either.

use alloc::string::String;

use proxy::{Fields, LocalResponse, RequestHead};

use super::path;
use crate::config::{FieldChanges, Redirect, Rule};

/// The fields that the proxy writes itself.
const RESERVED: [&str; 4] = ["host", "content-length", "transfer-encoding", "connection"];

/// Applies the rewrite and the header changes of a rule. `matched` is the prefix that has matched.
pub(super) fn change_request(rule: &Rule, matched: &str, head: &mut RequestHead) {
    if let Some(rewrite) = &rule.rewrite {
        if let Some(host) = printable(&rewrite.host) {
            head.authority = host.into();
        }
        if let Some(target) = new_target(head, &rewrite.path, &rewrite.prefix, matched) {
            head.target = target;
        }
    }
    change_fields(&rule.request_headers, &mut head.fields);
}

/// Removes, then sets, then adds.
pub(super) fn change_fields(changes: &FieldChanges, fields: &mut Fields) {
    changes.remove.iter().for_each(|name| fields.remove(name));
    if !changes.set.is_empty() {
        let allowed = changes.set.iter().filter(is_allowed);
        allowed.for_each(|(name, value)| fields.set(name, value.as_bytes()));
    }
    if !changes.add.is_empty() {
        let allowed = changes.add.iter().filter(is_allowed);
        allowed.for_each(|(name, value)| fields.add(name, value.as_bytes()));
    }
}

fn is_allowed((name, _): &(&str, &str)) -> bool {
    Fields::is_name(name.as_bytes())
        && !RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(name))
}

/// The response of a rule that redirects.
pub(super) fn redirect(redirect: &Redirect, matched: &str, head: &RequestHead) -> LocalResponse {
    let location = location(redirect, matched, head);
    let mut fields = Fields::default();
    if Fields::is_value(location.as_bytes()) {
        fields.add("location", location.as_bytes());
    }
    LocalResponse { status: redirect_status(redirect), fields, text: String::new(), failure: None }
}

pub(super) fn redirect_status(redirect: &Redirect) -> u16 {
    redirect.status.filter(|status| (300..400).contains(status)).unwrap_or(302)
}

/// The URL to redirect to. Its port is that of the new host, else the usual one of a new scheme, else that of
/// the request; the usual port of the scheme is left out.
pub(super) fn location(redirect: &Redirect, matched: &str, head: &RequestHead) -> String {
    let scheme = printable(&redirect.scheme);
    let (old_host, old_port) = split_port(&head.authority);
    let (host, port) = printable(&redirect.host).map_or((old_host, ""), split_port);
    let port = if port.is_empty() && scheme.is_none() { old_port } else { port };
    let scheme = scheme.unwrap_or("http");
    let is_usual = matches!((scheme, port), ("http", ":80") | ("https", ":443"));
    let target = new_target(head, &redirect.path, &redirect.prefix, matched);
    // After `*`, the host would go on.
    let target = Some(target.as_deref().unwrap_or(&head.target)).filter(|it| it.starts_with('/'));
    [scheme, "://", host, if is_usual { "" } else { port }, target.unwrap_or("/")].concat()
}

/// The host, and the port with its colon.
fn split_port(authority: &str) -> (&str, &str) {
    let colon = authority.rfind(':').filter(|_| !authority.ends_with(']'));
    authority.split_at(colon.unwrap_or(authority.len()))
}

fn new_target(
    head: &RequestHead,
    whole: &Option<String>,
    prefix: &Option<String>,
    matched: &str,
) -> Option<String> {
    let (old, query) = head.target.split_at(head.path().len());
    let new = match printable(whole) {
        Some(whole) => whole.into(),
        None if old.starts_with('/') => path::replace_prefix(old, matched, printable(prefix)?),
        None => return None,
    };
    new.starts_with('/').then(|| new + query)
}

fn printable(text: &Option<String>) -> Option<&str> {
    text.as_deref().filter(|text| text.bytes().all(|byte| byte.is_ascii_graphic()))
}
