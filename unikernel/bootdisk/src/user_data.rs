//! User data: the words of a kernel command line on any number of lines, with comments and the ledger's keys.

use alloc::string::String;
use alloc::vec::Vec;

use base64ct::{Base64, Encoding};
use zeroize::Zeroizing;

/// The largest user data, which is OpenStack's limit.
pub const USER_DATA_MAX_BYTES: usize = 64 * 1024;
/// The word with the file of the ledger's keys, in Base64. It has no place on a command line.
pub const KEYS_SETTING: &str = "coterie.keys";

/// What user data says to a node.
#[derive(Default)]
pub struct UserData {
    /// The settings, as a command line. Words without `=` are left out: platforms write their own user data,
    /// in which the name of the machine may look like a mistyped setting.
    pub settings: String,
    /// The file of the ledger's keys.
    pub keys: Option<Zeroizing<Vec<u8>>>,
}

impl UserData {
    /// Reads text in ASCII, UTF-8 or UTF-16, with any line ends.
    ///
    /// # Errors
    /// What is wrong with the keys.
    pub fn parse(bytes: &[u8]) -> Result<UserData, &'static str> {
        let is_kept = |byte: &&u8| byte.is_ascii() && **byte != 0;
        let text = Zeroizing::new(
            bytes.iter().filter(is_kept).map(|it| char::from(*it)).collect::<String>(),
        );
        let lines = text.split(['\n', '\r']).map(str::split_ascii_whitespace);
        let words = lines.flat_map(|words| words.take_while(|word| !word.starts_with('#')));
        let mut found = UserData::default();
        for word in words {
            match word.split_once('=') {
                Some((KEYS_SETTING, _)) if found.keys.is_some() => {
                    return Err("setting 'coterie.keys' is given twice");
                }
                Some((KEYS_SETTING, value)) => {
                    let keys = Base64::decode_vec(value).map(Zeroizing::new);
                    found.keys = Some(keys.or(Err("coterie.keys must be Base64, on one line"))?);
                }
                Some(_) => found.settings.extend([word, " "]),
                None => {}
            }
        }
        Ok(found)
    }
}
