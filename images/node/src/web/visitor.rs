//! Who makes an HTTP request, and by which way.

use alloc::format;
use alloc::string::String;

use acl::{Caller, Policy, Transport};
use base::NodeId;
use net::host::{ConnectionId, HostStack};
use net::http::Request;

/// How the client of a connection is connected.
pub(crate) fn transport_of(stack: &HostStack, id: ConnectionId, policy: &Policy) -> Transport {
    let session = stack.session(id);
    let name = session.and_then(|it| it.voucher()?.as_ref().ok()?.name.as_deref());
    Transport {
        address: stack.remote(id).map(|it| it.ip()),
        is_encrypted: session.is_some(),
        fingerprint: session.and_then(tls::Session::fingerprint),
        vouched: name.and_then(|it| policy.login_of_name(it)),
    }
}

/// How a browser reaches the nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Way {
    Clear,
    Tls,
    /// Through the proxy of `coterie console` on this port, as `node-I.localhost`.
    Proxy(u16),
}

impl Way {
    pub(super) fn of(request: &Request, transport: Transport) -> Way {
        if transport.is_encrypted { Way::by_proxy(request).unwrap_or(Way::Tls) } else { Way::Clear }
    }

    /// The way through the console's proxy, if the request's `Host` has the form that the proxy uses.
    pub(super) fn by_proxy(request: &Request) -> Option<Way> {
        let host = request.field("host")?;
        let (_, port) = host.strip_prefix("node-")?.split_once(".localhost:")?;
        port.parse().ok().map(Way::Proxy)
    }

    /// The URL of a node, given the plain URL of its HTTP port.
    pub(super) fn url(self, node: NodeId, plain: &str) -> String {
        match (self, plain.strip_prefix("http://")) {
            (Way::Proxy(port), _) => format!("http://node-{node}.localhost:{port}"),
            (Way::Tls, Some(host)) => {
                format!("https://{host}{}", if host.contains(':') { "" } else { ":80" })
            }
            _ => plain.into(),
        }
    }
}

/// A client that is let in.
#[derive(Clone, Debug)]
pub(crate) struct Visitor {
    /// `None` for a page that needs no user.
    pub(crate) caller: Option<Caller>,
    pub(crate) way: Way,
}
