//! How a container refers to its image.

use core::fmt;
use core::str::FromStr;

use base::codec::choice;
use crypto::Digest;
use hex::FromHex;

use crate::Name;

/// `NAME`, `sha256:HEX` or `NAME@sha256:HEX`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum ImageReference {
    /// Whichever image has this name when the command is applied.
    Named { name: Name },
    /// The image with this digest. The name only tells people where it came from.
    Pinned { name: Option<Name>, digest: Digest },
}

choice!(ImageReference { 0 => Named { name }, 1 => Pinned { name, digest } });

impl FromStr for ImageReference {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ImageReference, &'static str> {
        let (name, digest) = match text.split_once('@') {
            Some((name, digest)) => (Some(name.parse()?), digest),
            None if text.starts_with("sha256:") => (None, text),
            None => return Ok(ImageReference::Named { name: text.parse()? }),
        };
        let digest = digest.strip_prefix("sha256:").and_then(|it| FromHex::from_hex(it).ok());
        let digest = digest.map(Digest).ok_or("a digest is sha256: and 64 hexadecimal digits")?;
        Ok(ImageReference::Pinned { name, digest })
    }
}

impl fmt::Display for ImageReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ImageReference::Named { name } => name.fmt(f),
            ImageReference::Pinned { name, digest } => {
                if let Some(name) = name {
                    write!(f, "{name}@")?;
                }
                write!(f, "sha256:{digest}")
            }
        }
    }
}
