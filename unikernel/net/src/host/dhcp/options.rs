//! The options of a DHCP message that smoltcp does not read, or not in full: routers, routes and the MTU.

use alloc::vec::Vec;
use core::net::Ipv4Addr;

use base::host::is_unicast;
use base::limits::IPV4_MTU_MIN;

use crate::addresses::Route;

pub(super) const ROUTERS: u8 = 3;
pub(super) const MTU: u8 = 26;
pub(super) const CLASSLESS_ROUTES: u8 = 121;
const PAD: u8 = 0;
const OVERLOAD: u8 = 52;
const END: u8 = 255;

/// Where a message has its options. `OVERLOAD` has a bit for each of the other fields that has more.
const OPTIONS_START: usize = 240;
const OVERLOADED: [(u8, core::ops::Range<usize>); 2] = [(1, 108..236), (2, 44..108)];

/// Each packet for another subnet is compared with all routes. Of more than these, the widest are kept.
pub const ROUTES_MAX: usize = 64;

/// What a node can use of the options.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Options {
    pub(super) gateway: Option<Ipv4Addr>,
    pub(super) routes: Vec<Route>,
    pub(super) mtu: Option<u16>,
    pub(super) flaws: Vec<Flaw>,
}

/// A part of a lease that is ignored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Flaw {
    /// The option with the routes cannot be read, so the one with the routers counts.
    #[error("the classless routes (option 121) are ignored: they are malformed")]
    MalformedRoutes,
    /// There are more than [`ROUTES_MAX`] routes.
    #[error("only the {ROUTES_MAX} widest classless routes (option 121) are used")]
    TooManyRoutes,
    /// The MTU is malformed, or too small for IPv4.
    #[error("the MTU (option 26) is ignored: it must be {IPV4_MTU_MIN} or more, in two bytes")]
    BadMtu,
}

impl Options {
    /// Reads the message that grants the address `own`.
    pub(super) fn read(message: &[u8], own: Ipv4Addr) -> Options {
        let mut options = Options::default();
        if let Some(bytes) = value(message, MTU) {
            let mtu = bytes.try_into().ok().map(u16::from_be_bytes);
            options.mtu = mtu.filter(|mtu| *mtu >= IPV4_MTU_MIN);
            options.flaws.extend(options.mtu.is_none().then_some(Flaw::BadMtu));
        }
        let classless = value(message, CLASSLESS_ROUTES).map(|bytes| routes(&bytes, own));
        if let Some(Some(routes)) = classless {
            // RFC 3442 forbids the routers then, even if none of the routes is a default route.
            options.take_routes(routes);
        } else {
            options.flaws.extend(classless.map(|_| Flaw::MalformedRoutes));
            let routers = value(message, ROUTERS).unwrap_or_default();
            let mut routers = routers.as_chunks::<4>().0.iter().copied().map(Ipv4Addr::from);
            options.gateway = routers.find(|it| is_unicast(*it) && *it != own);
        }
        options
    }

    /// `routes` begins with the widest.
    fn take_routes(&mut self, mut routes: Vec<Route>) {
        if routes.len() > ROUTES_MAX {
            routes.truncate(ROUTES_MAX);
            self.flaws.push(Flaw::TooManyRoutes);
        }
        if let Some(Route { prefix: 0, router: Some(router), .. }) = routes.first() {
            self.gateway = Some(*router);
            routes.remove(0);
        }
        self.routes = routes;
    }
}

/// The value of an option, which may be in several parts (RFC 3396). It is empty if a part is cut short.
fn value(message: &[u8], kind: u8) -> Option<Vec<u8>> {
    let main = message.get(OPTIONS_START..)?;
    let overload = parts(main).find(|it| it.0 == OVERLOAD).and_then(|it| it.1?.first().copied());
    let more = OVERLOADED.into_iter().filter(|(bit, _)| overload.unwrap_or(0) & bit != 0);
    let mut found: Option<Vec<u8>> = None;
    for field in [main].into_iter().chain(more.map(|(_, range)| &message[range])) {
        for (_, part) in parts(field).filter(|it| it.0 == kind) {
            let Some(part) = part else { return Some(Vec::new()) };
            found.get_or_insert_default().extend(part);
        }
    }
    found
}

/// The kinds and the values of the options in a field. One that does not fit has no value, and is the last.
fn parts(mut field: &[u8]) -> impl Iterator<Item = (u8, Option<&[u8]>)> {
    core::iter::from_fn(move || {
        let start = field.iter().position(|byte| *byte != PAD)?;
        let (kind, rest) = field[start..].split_first().filter(|it| *it.0 != END)?;
        let split = rest.split_first().and_then(|(bytes, it)| it.split_at_checked((*bytes).into()));
        field = split.map_or(&[], |it| it.1);
        Some((*kind, split.map(|it| it.0)))
    })
}

/// The routes of RFC 3442, the widest first. Of two for one network, the first counts. `None` if any is
/// malformed, or if there is none.
fn routes(mut bytes: &[u8], own: Ipv4Addr) -> Option<Vec<Route>> {
    let mut routes: Vec<Route> = Vec::new();
    while let Some((&prefix, rest)) = bytes.split_first() {
        let (given, rest) = rest.split_at_checked(prefix.div_ceil(8).into())?;
        let (router, rest) = rest.split_first_chunk::<4>()?;
        bytes = rest;
        let mut octets = [0; 4];
        octets.get_mut(..given.len())?.copy_from_slice(given);
        let host_bits = u32::MAX.checked_shr(prefix.into()).unwrap_or(0);
        let network = Ipv4Addr::from_bits(u32::from_be_bytes(octets) & !host_bits);
        // Some servers name the client itself as the router to its neighbours.
        let router = Some(Ipv4Addr::from(*router)).filter(|it| !it.is_unspecified() && *it != own);
        if !router.is_none_or(is_unicast) {
            return None;
        }
        if let Err(at) =
            routes.binary_search_by_key(&(prefix, network), |it| (it.prefix, it.network))
        {
            routes.insert(at, Route { network, prefix, router });
        }
    }
    (!routes.is_empty()).then_some(routes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 5);
    const ROUTER: [u8; 6] = [ROUTERS, 4, 10, 0, 0, 254];

    fn message(options: &[&[u8]]) -> Vec<u8> {
        [&[0; OPTIONS_START][..], &options.concat()].concat()
    }

    /// The gateway and the routes as text, and the flaws.
    fn ways(message: &[u8]) -> (String, Vec<Flaw>) {
        let Options { gateway, routes, flaws, .. } = Options::read(message, OWN);
        let all =
            gateway.iter().map(ToString::to_string).chain(routes.iter().map(Route::to_string));
        (Vec::from_iter(all).join(", "), flaws)
    }

    fn with_routes(routes: &[u8]) -> (String, Vec<Flaw>) {
        ways(&message(&[&ROUTER, &[CLASSLESS_ROUTES, routes.len() as u8], routes, &[END]]))
    }

    #[test]
    fn routes_replace_the_router() {
        let cases: [(&[u8], &str); 7] = [
            (&[0, 10, 0, 0, 1], "10.0.0.1"),
            (&[16, 10, 1, 10, 0, 0, 1], "10.1.0.0/16 via 10.0.0.1"),
            (
                &[32, 172, 31, 1, 1, 0, 0, 0, 0, 0, 172, 31, 1, 1],
                "172.31.1.1, 172.31.1.1/32 on the link",
            ),
            (&[8, 11, 10, 0, 0, 5], "11.0.0.0/8 on the link"),
            (&[0, 0, 0, 0, 0], "0.0.0.0/0 on the link"),
            (&[25, 192, 0, 2, 132, 10, 0, 0, 1], "192.0.2.128/25 via 10.0.0.1"),
            (&[7, 11, 10, 0, 0, 1, 7, 10, 10, 0, 0, 2], "10.0.0.0/7 via 10.0.0.1"),
        ];
        for (routes, expected) in cases {
            assert_eq!(with_routes(routes), (expected.into(), vec![]));
        }
    }

    #[test]
    fn malformed_routes_leave_the_router() {
        let ignored = ("10.0.0.254".to_string(), vec![Flaw::MalformedRoutes]);
        let cases: [&[u8]; 7] = [
            &[],
            &[0, 10, 0, 0],
            &[0, 10, 0, 0, 1, 8],
            &[33, 1, 2, 3, 4, 5, 10, 0, 0, 1],
            &[255; 37],
            &[0, 224, 0, 0, 1],
            &[0, 127, 0, 0, 1],
        ];
        for routes in cases {
            assert_eq!(with_routes(routes), ignored, "{routes:?}");
        }
        let whole = [CLASSLESS_ROUTES, 5, 0, 10, 0, 0, 1];
        for cut in 1..whole.len() {
            assert_eq!(ways(&message(&[&ROUTER, &whole, &whole[..cut]])), ignored, "{cut}");
        }
    }

    #[test]
    fn the_first_usable_router_counts() {
        let routers = [ROUTERS, 17, 0, 0, 0, 0, 10, 0, 0, 5, 10, 0, 0, 2, 10, 0, 0, 3, 9];
        assert_eq!(ways(&message(&[&[PAD, PAD], &routers])).0, "10.0.0.2");
        assert_eq!(ways(&message(&[&[END], &ROUTER])).0, "");
        assert_eq!(Options::read(&[1; 100], OWN), Options::default());
    }

    #[test]
    fn the_parts_of_an_option_are_joined() {
        let with_overload = |bits| {
            let mut message = message(&[&[121, 1, 0], &ROUTER, &[OVERLOAD, 1, bits, 121, 1, 10]]);
            message[108..113].copy_from_slice(&[121, 2, 0, 0, END]);
            message[44..48].copy_from_slice(&[121, 1, 7, END]);
            ways(&message).0
        };
        assert_eq!([3, 1, 0].map(with_overload), ["10.0.0.7", "10.0.0.254", "10.0.0.254"]);
    }

    #[test]
    fn of_too_many_routes_the_widest_are_kept() {
        for count in [ROUTES_MAX - 1, ROUTES_MAX, 150] {
            let narrow = (0..count).flat_map(|it| [121, 7, 16, 11, it as u8, 10, 0, 0, 2]);
            let message = message(&[&Vec::from_iter(narrow), &[121, 5, 0, 10, 0, 0, 1]]);
            let Options { gateway, routes, flaws, .. } = Options::read(&message, OWN);
            assert_eq!((gateway, routes.len()), (Some([10, 0, 0, 1].into()), ROUTES_MAX - 1));
            assert_eq!(flaws == [Flaw::TooManyRoutes], count >= ROUTES_MAX);
        }
    }

    #[test]
    fn an_mtu_must_do_for_ipv4() {
        let cases: [(&[u8], _); 7] = [
            (&[2, 64], Some(576)),
            (&[255, 255], Some(u16::MAX)),
            (&[2, 63], None),
            (&[0, 0], None),
            (&[5], None),
            (&[5, 120, 0], None),
            (&[], None),
        ];
        for (bytes, mtu) in cases {
            let options = Options::read(&message(&[&[MTU, bytes.len() as u8], bytes]), OWN);
            assert_eq!((options.mtu, options.flaws == [Flaw::BadMtu]), (mtu, mtu.is_none()));
        }
    }
}
