//! Validates the fields of a received block, and builds a head from them (RFC 9113, section 8).
//!
//! Whatever passes can be written as HTTP/1.1 without changing its meaning or its framing.

use alloc::string::String;
use alloc::vec::Vec;

use base::limits::PROXY_FIELDS_MAX;
use http1::{Fields, RequestHead, ResponseHead};

/// What a field block is expected to be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Section {
    Request,
    Response,
    Trailers,
}

/// Why a field block is not accepted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Defect {
    /// It breaks a rule of HTTP.
    Malformed,
    /// It has too many bytes or fields.
    TooLarge,
    /// It asks for a tunnel.
    Connect,
}

/// Collects the fields of one block.
pub struct Message {
    section: Section,
    /// The first defect. The fields after it are ignored.
    defect: Option<Defect>,
    /// How much further fields may take, as lines of HTTP/1.1.
    room_bytes: usize,
    /// The number of regular fields. All cookies count as one.
    count: usize,
    method: Option<String>,
    scheme: Option<String>,
    authority: Option<String>,
    path: Option<String>,
    status: Option<String>,
    host: Option<String>,
    content_length: Option<u64>,
    cookies: Option<Vec<u8>>,
    fields: Fields,
}

impl Message {
    /// A message without fields.
    pub fn new(section: Section, max_bytes: usize) -> Message {
        Message {
            section,
            defect: None,
            room_bytes: max_bytes,
            count: 0,
            method: None,
            scheme: None,
            authority: None,
            path: None,
            status: None,
            host: None,
            content_length: None,
            cookies: None,
            fields: Fields::default(),
        }
    }

    /// Adds the next field of the block.
    pub fn add(&mut self, name: &[u8], value: &[u8]) {
        if self.defect.is_none() {
            self.defect = self.try_add(name, value).err();
        }
    }

    /// The head of a request, and its content length.
    pub fn into_request(mut self) -> Result<(RequestHead, Option<u64>), Defect> {
        self.defect.map_or(Ok(()), Err)?;
        let method = self.method.ok_or(Defect::Malformed)?;
        if method == "CONNECT" {
            return Err(Defect::Connect);
        }
        let (scheme, target) = self.scheme.zip(self.path).ok_or(Defect::Malformed)?;
        if let (Some(authority), Some(host)) = (&self.authority, &self.host) {
            require(authority.eq_ignore_ascii_case(host))?;
        }
        let authority = self.authority.or(self.host).unwrap_or_default();
        require(Fields::is_name(method.as_bytes()) && Fields::is_name(scheme.as_bytes()))?;
        require(http1::is_authority(authority.as_bytes()))?;
        require(is_path(&target) || (target == "*" && method == "OPTIONS"))?;
        if let Some(cookies) = self.cookies {
            self.fields.add("cookie", cookies.trim_ascii());
        }
        Ok((RequestHead { method, authority, target, fields: self.fields }, self.content_length))
    }

    /// The head of a response, and its content length.
    pub fn into_response(self) -> Result<(ResponseHead, Option<u64>), Defect> {
        self.defect.map_or(Ok(()), Err)?;
        let digits = self.status.filter(|digits| digits.len() == 3).ok_or(Defect::Malformed)?;
        let status = parse_decimal(digits.as_bytes())? as u16;
        // HTTP/2 cannot switch protocols.
        require(status >= 100 && status != 101)?;
        Ok((ResponseHead { status, fields: self.fields }, self.content_length))
    }

    /// The fields of trailers.
    pub fn into_trailers(self) -> Result<Fields, Defect> {
        self.defect.map_or(Ok(self.fields), Err)
    }

    fn try_add(&mut self, name: &[u8], value: &[u8]) -> Result<(), Defect> {
        self.room_bytes =
            self.room_bytes.checked_sub(name.len() + value.len() + 4).ok_or(Defect::TooLarge)?;
        require(Fields::is_value(value) && value.trim_ascii().len() == value.len())?;
        if name.starts_with(b":") {
            return self.add_pseudo(name, value);
        }
        if let (b"cookie", Some(cookies)) = (name, &mut self.cookies) {
            cookies.extend_from_slice(b"; ");
            cookies.extend_from_slice(value);
            return Ok(());
        }
        self.count += 1;
        if self.count > PROXY_FIELDS_MAX {
            return Err(Defect::TooLarge);
        }
        require(Fields::is_name(name) && !name.iter().any(u8::is_ascii_uppercase))?;
        self.add_regular(text(name)?, value)
    }

    fn add_pseudo(&mut self, name: &[u8], value: &[u8]) -> Result<(), Defect> {
        require(self.count == 0)?;
        let slot = match (self.section, name) {
            (Section::Request, b":method") => &mut self.method,
            (Section::Request, b":scheme") => &mut self.scheme,
            (Section::Request, b":authority") => &mut self.authority,
            (Section::Request, b":path") => &mut self.path,
            (Section::Response, b":status") => &mut self.status,
            _ => return Err(Defect::Malformed),
        };
        require(slot.replace(text(value)?.into()).is_none())
    }

    fn add_regular(&mut self, name: &str, value: &[u8]) -> Result<(), Defect> {
        require(!is_connection_specific(name, value))?;
        match (self.section, name) {
            (Section::Trailers, "content-length" | "host") => return Err(Defect::Malformed),
            (_, "content-length") => {
                let length = parse_decimal(value)?;
                require(*self.content_length.get_or_insert(length) == length)?;
            }
            (Section::Request, "host") => {
                require(self.host.replace(text(value)?.into()).is_none())?
            }
            (Section::Request, "cookie") => self.cookies = Some(value.to_vec()),
            (Section::Response | Section::Trailers, "te") => return Err(Defect::Malformed),
            _ if http1::is_for_proxy(name.as_bytes()) => {}
            _ => self.fields.add(name, value),
        }
        Ok(())
    }
}

/// Whether HTTP/2 forbids this field because it describes a connection of HTTP/1.1.
pub fn is_connection_specific(name: &str, value: &[u8]) -> bool {
    match name {
        "connection" | "keep-alive" | "proxy-connection" | "transfer-encoding" | "upgrade" => true,
        "te" => !value.eq_ignore_ascii_case(b"trailers"),
        _ => false,
    }
}

/// Whether a valid field value is an absolute path with an optional query.
fn is_path(target: &str) -> bool {
    target.starts_with('/') && !target.bytes().any(|byte| matches!(byte, b' ' | b'\t' | b'#'))
}

fn parse_decimal(digits: &[u8]) -> Result<u64, Defect> {
    require(digits.iter().all(u8::is_ascii_digit))?;
    text(digits)?.parse().map_err(|_| Defect::Malformed)
}

fn text(bytes: &[u8]) -> Result<&str, Defect> {
    str::from_utf8(bytes).map_err(|_| Defect::Malformed)
}

fn require(condition: bool) -> Result<(), Defect> {
    condition.then_some(()).ok_or(Defect::Malformed)
}
