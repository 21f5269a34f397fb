//! The settings of tracing.

use alloc::string::String;
use core::fmt;
use core::net::{Ipv4Addr, SocketAddrV4};
use core::num::NonZeroU32;

use net::addresses::GATEWAY_IP;
use trace::otlp::{Compression, Encoding};
use trace::{Policy, Threshold};

const URL_MAX_BYTES: usize = 256;
/// Ten-thousandths of a percent.
const MILLION: u64 = 1_000_000;

/// The settings of tracing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tracing {
    /// Which requests are sampled.
    pub sampling: Sampling,
    /// Where spans, metrics and log lines are sent.
    pub collector: Option<Collector>,
    /// How they are encoded.
    pub encoding: Encoding,
    /// How they are compressed.
    pub compression: Compression,
}

/// The sampling policy; `None` turns tracing off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sampling(pub Option<Policy>);

impl Default for Sampling {
    fn default() -> Sampling {
        Sampling(NonZeroU32::new(5).map(Policy::PerSecond))
    }
}

impl Sampling {
    /// What [`Sampling::parse`] accepts.
    pub const SYNTAX: &str = "a rate such as 5/s, a share from 0% to 100% such as 0.5%, or off";

    /// Parses `off`, `N/s` or `P%`, with up to four decimals.
    pub fn parse(text: &str) -> Option<Sampling> {
        if text == "off" {
            return Some(Sampling(None));
        }
        if let Some((rate, "s")) = text.split_once('/') {
            return Some(Sampling(Some(Policy::PerSecond(NonZeroU32::new(
                decimal(rate, 0)?.try_into().ok()?,
            )?))));
        }
        let millionths = decimal(text.strip_suffix('%')?, 4).filter(|share| *share <= MILLION)?;
        Some(Sampling(Some(Policy::Fixed(Threshold::from_ratio(millionths, MILLION)))))
    }
}

/// Parses a number with up to this many decimals, in units of the last one.
pub fn decimal(text: &str, decimals: usize) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let zeros = decimals.checked_sub(fraction.len()).filter(|_| !whole.is_empty())?;
    let mut digits = whole.chars().chain(fraction.chars());
    let number = digits.try_fold(0_u64, |number, digit| {
        number.checked_mul(10)?.checked_add(digit.to_digit(10)?.into())
    })?;
    number.checked_mul(10_u64.pow(zeros as u32))
}

impl fmt::Display for Sampling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            None => f.write_str("off"),
            Some(Policy::PerSecond(rate)) => write!(f, "{rate}/s"),
            Some(Policy::Fixed(threshold)) => {
                // A threshold has four significant digits.
                let share = threshold.probability_millionths();
                let share = share.next_multiple_of(10_u64.pow(share.max(1_000).ilog10() - 3));
                let text = alloc::format!("{}.{:04}", share / 10_000, share % 10_000);
                write!(f, "{}%", text.trim_end_matches('0').trim_end_matches('.'))
            }
        }
    }
}

/// The base URL of an OTLP collector.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Collector {
    /// Its address.
    pub address: SocketAddrV4,
    /// What precedes `/v1/traces` in its paths.
    pub path: String,
}

impl Collector {
    /// What [`Collector::parse`] accepts.
    pub const SYNTAX: &str = "http://host:PORT or http://A.B.C.D:PORT, with an optional path";

    /// Parses a URL. The name `host` stands for the host's loopback address; there is no DNS, and no TLS.
    pub fn parse(url: &str) -> Option<Collector> {
        let is_plain =
            url.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":/-._~%".contains(&byte));
        let rest =
            url.strip_prefix("http://").filter(|_| is_plain && url.len() <= URL_MAX_BYTES)?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (name, port) = authority.split_once(':').unwrap_or((authority, "80"));
        let ip = match name {
            "host" => GATEWAY_IP,
            _ => name
                .parse()
                .ok()
                .filter(|ip: &Ipv4Addr| matches!(ip.octets()[0], 1..=126 | 128..=223))?,
        };
        let address = SocketAddrV4::new(ip, port.parse().ok().filter(|port| *port > 0)?);
        let path = path.trim_end_matches('/');
        Some(Collector { address, path: path.strip_suffix("/v1/traces").unwrap_or(path).into() })
    }

    /// Whether it listens on a loopback port of the host.
    pub fn is_on_host(&self) -> bool {
        *self.address.ip() == GATEWAY_IP
    }
}

impl fmt::Display for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name: &dyn fmt::Display = if self.is_on_host() { &"host" } else { self.address.ip() };
        write!(f, "http://{name}:{}{}", self.address.port(), self.path)
    }
}
