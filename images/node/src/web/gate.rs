//! Decides which HTTP requests are let in, and protects the users of browsers from other sites.
//!
//! Any page that a user visits can make the browser send requests to a node. So requests from foreign pages
//! are refused, and changes by a browser need the token. The token is not a cookie: browsers would attach it
//! to the requests of other pages, and send it to other ports of the host, such as that of the mesh.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::Ipv4Addr;

use acl::{Caller, Denied, Login, Permission, Policy, Refusal};
use base::{Host, NodeId};
use net::http::{Request, Response};

use super::{Audience, Transport, Visitor, Way, audience};
use crate::settings::{Access, Urls};

/// Keeps a browser from running a response, or including it in another page.
const INERT: &str = "X-Content-Type-Options: nosniff\r\nCross-Origin-Resource-Policy: same-origin\r\n\
    Content-Security-Policy: default-src 'none'; frame-ancestors 'none'; sandbox\r\n\
    Vary: Origin\r\n";
/// What the page of one node may send to another.
const PREFLIGHT: &str = "Access-Control-Allow-Methods: GET, HEAD, POST, PUT, DELETE\r\n\
    Access-Control-Allow-Headers: authorization, *\r\nAccess-Control-Max-Age: 600\r\n";

const FOREIGN: &str = "this request comes from a page that is not one of this cluster; \
    coterie.urls says where the nodes are";
const UNKNOWN_HOST: &str = "a browser needs the token to reach this node by this name; \
    use its address, or add the name to coterie.urls";
const NO_TOKEN: &str =
    "this request needs a token, and this node has none; set coterie.token_sha256";
const WRONG_TOKEN: &str =
    "this is not the cluster's token, nor that of a user; 'coterie console' prints a link with it";
const MISSING_TOKEN: &str = "this request needs the cluster's token, as 'Authorization: Bearer TOKEN'; \
    'coterie console' prints a link with it";

const UNKNOWN_USERS: &str =
    "this node does not know its users yet; try again later, or use another node";
/// Tells a client in clear to use TLS.
const LOCKED: &str = "Coterie-Clients: locked\r\n";

/// Why a request is not let in.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(super) response: Response,
    /// What to record in the audit trail, if anything.
    pub(super) refusal: Option<Refusal>,
}

impl Refused {
    /// A refusal that is not about users, and so is not recorded.
    pub(super) fn unrecorded(response: Response) -> Box<Refused> {
        Box::new(Refused { response, refusal: None })
    }

    fn recorded(response: Response, user: &str, reason: Denied) -> Box<Refused> {
        let refusal = Refusal { user: user.into(), address: None, reason };
        Box::new(Refused { response, refusal: Some(refusal) })
    }
}

/// The rules of access of one node.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(crate) access: Access,
    pub(crate) policy: Arc<Policy>,
    /// While the policy is known to be out of date: the only login that is served.
    pub(crate) sole_login: Option<Login>,
    /// This node.
    pub(crate) own: NodeId,
    /// The nodes of the cluster and their URLs, in ascending order.
    nodes: Vec<(NodeId, String)>,
    /// On a routed network, where the URLs follow the addresses: the DNS names of nodes.
    names: Option<Vec<String>>,
    /// The host names that the owner has given to all nodes.
    pub(crate) host_names: Vec<String>,
    /// Whether visitors of the front door come to the same port. Invariant: the cluster is then locked.
    pub(crate) is_port_shared: bool,
}

impl Gate {
    pub(crate) fn new(own: NodeId, access: Access) -> Gate {
        let mut gate = Gate {
            access,
            policy: Arc::default(),
            sole_login: None,
            own,
            nodes: Vec::new(),
            names: None,
            host_names: Vec::new(),
            is_port_shared: false,
        };
        gate.set_peers(&[]);
        gate
    }

    /// Sets the other nodes, in ascending order. Only their pages are trusted: the URL of a number that is
    /// not in use may belong to another program.
    pub(crate) fn set_peers(&mut self, peers: &[NodeId]) {
        if self.names.is_some() {
            return;
        }
        let (lower, higher) = peers.split_at(peers.partition_point(|peer| *peer < self.own));
        let all =
            lower.iter().chain([&self.own]).chain(higher.iter().filter(|it| **it != self.own));
        self.nodes = all.map(|node| (*node, self.access.urls.of(*node))).collect();
    }

    /// Sets the nodes of a routed network, unless `coterie.urls` says where they are.
    pub(crate) fn set_urls(
        &mut self,
        urls: Vec<(NodeId, String)>,
        hosts: &mut dyn Iterator<Item = &(NodeId, Host)>,
    ) {
        if self.access.urls == Urls::default() {
            let of_members = hosts.filter(|(id, _)| urls.iter().any(|(member, _)| member == id));
            self.names =
                Some(of_members.filter_map(|(_, host)| host.name().map(String::from)).collect());
            self.nodes = urls;
        }
    }

    fn is_name_of_node(&self, authority: &str) -> bool {
        self.names.iter().flatten().any(|name| name == authority)
    }

    /// Whether the settings or the owner say that nodes have this host name or address.
    pub(crate) fn is_given_to_nodes(&self, name: &str) -> bool {
        self.given_to_nodes().any(|it| it == name)
    }

    /// All such names and addresses.
    pub(crate) fn given_to_nodes(&self) -> impl Iterator<Item = &str> {
        let in_urls = self.nodes.iter().filter_map(|(_, url)| authority(url)?.split(':').next());
        self.names.iter().flatten().chain(&self.host_names).map(String::as_str).chain(in_urls)
    }

    /// Whether a host name in lower case, or an address, belongs to management. No route table gets it.
    pub(crate) fn is_of_management(&self, host: &str) -> bool {
        ["localhost", security::NODE_HOST].contains(&host)
            || !base::host::is_host_name(host)
            || self.is_given_to_nodes(host)
    }

    pub(crate) fn nodes(&self) -> &[(NodeId, String)] {
        &self.nodes
    }

    /// Finds the user of a request.
    ///
    /// # Errors
    /// If the request comes from a foreign page, or lacks the TLS or the credential that it needs.
    pub(crate) fn admit(
        &self,
        request: &Request,
        transport: Transport,
    ) -> Result<Visitor, Box<Refused>> {
        let audience = audience(request);
        let way = Way::of(request, transport);
        if self.is_foreign(request) {
            return Err(Refused::unrecorded(Response::text(403, FOREIGN)));
        } else if audience == Audience::Everybody {
            return Ok(Visitor { caller: None, way });
        } else if self.policy.is_locked() && way == Way::Clear {
            let response = Response::text(403, &format!("{}", Denied::Clear));
            return Err(Refused::recorded(
                Response { fields: LOCKED.into(), ..response },
                "",
                Denied::Clear,
            ));
        }
        let login = self.login(request, transport);
        if self.sole_login.is_some_and(|sole| login != Some(sole)) {
            return Err(Refused::unrecorded(Response::text(503, UNKNOWN_USERS)));
        }
        let is_change = !matches!(request.method.as_str(), "GET" | "HEAD");
        let needs_user = self.access.is_closed
            || audience == Audience::Operators
            || is_change && is_from_browser(request);
        let caller = login
            .or((!needs_user).then_some(Login::ANONYMOUS))
            .and_then(|it| self.policy.caller(it));
        match caller {
            None => Err(self.challenge(request)),
            Some(_)
                if login.is_none() && resembles_browser(request) && !self.knows_host(request) =>
            {
                Err(Refused::unrecorded(Response::text(403, UNKNOWN_HOST)))
            }
            caller => Ok(Visitor { caller, way }),
        }
    }

    /// The login that a token or a certificate proves. An unknown token counts as none, because a proxy in
    /// front may have passwords of its own.
    fn login(&self, request: &Request, transport: Transport) -> Option<Login> {
        let by_token = request.field("authorization").and_then(|field| {
            let (_, token) = field
                .split_once(' ')
                .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))?;
            self.policy.authenticate_bearer(token.trim().as_bytes(), self.access.token)
        });
        by_token.or_else(|| self.policy.authenticate_transport(transport))
    }

    /// Checks that there is a user, and that it has a permission.
    ///
    /// # Errors
    /// With status 401 if the client has not logged in, and with 403 if its user lacks the permission.
    pub(crate) fn check(
        &self,
        request: &Request,
        caller: Option<Caller>,
        permission: &Permission,
    ) -> Result<Caller, Box<Refused>> {
        let caller = caller.ok_or_else(|| self.challenge(request))?;
        match caller.check(permission) {
            Ok(()) => Ok(caller),
            Err(_) if caller.is_anonymous() => Err(self.challenge(request)),
            Err(denied) => Err(Refused::recorded(
                Response::text(403, &format!("{denied}")),
                caller.name(),
                denied,
            )),
        }
    }

    /// Asks the client for a token.
    fn challenge(&self, request: &Request) -> Box<Refused> {
        let text = match (self.access.token, request.field("authorization")) {
            (None, _) if self.policy.revision() == 0 => NO_TOKEN,
            (_, Some(_)) => WRONG_TOKEN,
            (_, None) => MISSING_TOKEN,
        };
        let fields = "WWW-Authenticate: Bearer\r\n".into();
        Refused::recorded(Response { fields, ..Response::text(401, text) }, "", Denied::Credential)
    }

    /// The header fields that a browser gets with the response to this request.
    pub(crate) fn fields(&self, request: &Request) -> String {
        let mut fields = String::new();
        // The files of the console have a policy of their own.
        if resembles_browser(request) && super::files::find(request).is_none() {
            fields += INERT;
        }
        if let Some(origin) =
            request.field("origin").filter(|origin| self.is_of_node(origin, request))
        {
            fields += &format!("Access-Control-Allow-Origin: {origin}\r\n");
            let is_preflight = request.method == "OPTIONS";
            fields += if is_preflight { PREFLIGHT } else { "Access-Control-Expose-Headers: *\r\n" };
        }
        fields
    }

    /// Whether another site has caused the request, other than by a link.
    fn is_foreign(&self, request: &Request) -> bool {
        let Some(origin) = request.field("origin") else {
            // Images and scripts are requested without `Origin`.
            return request.field("sec-fetch-site").is_some_and(|site| site.ends_with("-site"))
                && request.field("sec-fetch-dest").is_none_or(|purpose| purpose != "document");
        };
        let is_own = request.field("host").is_some_and(|host| authority(&origin) == Some(&host));
        !is_own && !self.is_of_node(&origin, request)
    }

    /// Whether an origin is the console of a node of this cluster.
    fn is_of_node(&self, origin: &str, request: &Request) -> bool {
        let by_address = origin.replacen("://localhost:", "://127.0.0.1:", 1);
        let ways = [Way::Clear, Way::Tls].into_iter().chain(Way::by_proxy(request));
        let mut urls =
            ways.flat_map(|way| self.nodes.iter().map(move |(node, url)| way.url(*node, url)));
        urls.any(|url| url == origin || url == by_address)
            || authority(origin).is_some_and(|it| self.is_name_of_node(it))
    }

    /// Whether no stranger controls the name in `Host`. The owner of another name can point it at this node
    /// (DNS rebinding), and the browser then lets the owner's page read the responses.
    fn knows_host(&self, request: &Request) -> bool {
        let Some(host) = request.field("host") else { return true };
        let name = host.split(':').next().unwrap_or_default();
        name == "localhost"
            || name.starts_with('[')
            || self.is_name_of_node(name)
            || self.host_names.iter().any(|it| it == name)
            || name.parse::<Ipv4Addr>().is_ok()
            || self.nodes.iter().any(|(_, url)| authority(url) == Some(&host))
    }
}

fn authority(url: &str) -> Option<&str> {
    url.strip_prefix("http://").or(url.strip_prefix("https://"))
}

/// Whether a request has a field that only browsers send. Pages can neither set nor remove these fields, and
/// every change has `Origin`. `Sec-Fetch-Mode` alone does not count,
/// because the `fetch` of Node.js sends it.
fn is_from_browser(request: &Request) -> bool {
    let names = ["origin", "sec-fetch-site", "sec-fetch-dest", "sec-fetch-user"];
    request.fields.iter().any(|(name, _)| names.contains(&name.as_str()))
}

/// Whether a request may come from a browser. A `GET` over plain HTTP has none of the fields that
/// [`is_from_browser`] looks for, except on loopback.
fn resembles_browser(request: &Request) -> bool {
    is_from_browser(request)
        || request.field("accept-language").is_some()
            && request.field("user-agent").is_some_and(|agent| agent.starts_with("Mozilla/"))
}
