//! Settings that the cluster agrees on by a log entry, so that all nodes apply them from the same entry on.
//!
//! ```text
//! version:4  store_bytes:8
//! ```

use alloc::vec::Vec;

use base::codec::{Codec, DecodeError, record};

/// The settings of the cluster. The default applies before the first such entry: the limits and formats of
/// the first release.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Settings {
    /// Determines the formats that are written, and the state machines that may get commands. 0 stands for
    /// the first release. The version never decreases.
    pub version: u32,
    /// Maximum size of the data, in bytes of cells. The smallest member has enough memory for it.
    pub store_bytes: u64,
}

record!(Settings { version, store_bytes });

impl Settings {
    /// Encodes the settings.
    pub fn encode(&self) -> Vec<u8> {
        self.to_bytes()
    }

    /// Decodes settings. Their version may be one that this image does not support.
    ///
    /// # Errors
    /// If the bytes are not valid settings.
    pub fn decode(bytes: &[u8]) -> Result<Settings, DecodeError> {
        let settings = Settings::from_bytes(bytes)?;
        if settings.version > 0 { Ok(settings) } else { Err(DecodeError) }
    }
}
