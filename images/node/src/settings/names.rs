//! The names of all settings, as one piece of text that a launcher can find in the file of an image. An image
//! refuses settings that it does not know, and launchers also boot older ones.

/// The parser accepts no setting that is missing here, so the list cannot fall behind.
static LIST: &str = "coterie-settings: id cluster peers join format outside disk reads clock services path \
    mtu ring snapshot admission_ms upgrade wall_ms trace otlp otlp_encoding otlp_compression region zone \
    resources labels http token_sha256 urls dns network boot links secure etcd_urls founding hosts \
    processors shards etcd_version compile witnesses ;";

/// Whether this image has a setting, such as `coterie.id`.
pub(super) fn is_known(key: &str) -> bool {
    // The compiler must keep the text as it is.
    lists(core::hint::black_box(LIST), key)
}

/// Whether a word of the command line is meant as a setting, perhaps with a typing error in `coterie`.
pub(super) fn is_meant(word: &str) -> bool {
    let word = word.trim_start_matches(['-', '"', '\'']).to_ascii_lowercase();
    let prefix = word.split(['.', '=']).next().unwrap_or_default();
    prefix.starts_with("coterie") || shell::distance(prefix, "coterie") <= 2
}

fn lists(list: &str, key: &str) -> bool {
    key.strip_prefix("coterie.").is_some_and(|name| names(list).any(|known| known == name))
}

fn names(list: &str) -> impl Iterator<Item = &str> {
    list.split(' ').skip(1).take_while(|name| *name != ";")
}

/// The bytes with which the list of settings starts in the file of an image.
pub fn settings_marker() -> &'static [u8] {
    LIST.split_inclusive(' ').next().unwrap_or_default().as_bytes()
}

/// Whether the image in this file has a setting. False for all settings if the image predates the list.
pub fn image_has_setting(file: &[u8], key: &str) -> bool {
    let marker = settings_marker();
    let start = file.windows(marker.len()).position(|it| it[0] == marker[0] && it == marker);
    let list = start.and_then(|start| file[start..].split_inclusive(|byte| *byte == b';').next());
    list.and_then(|list| str::from_utf8(list).ok()).is_some_and(|list| lists(list, key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Settings, SettingsError};

    #[test]
    fn the_list_is_found_in_a_file() {
        let file = [b"\x7fELF\xff coterie.old ", LIST.as_bytes(), b" other \xff"].concat();
        assert!(["coterie.id", "coterie.labels"].iter().all(|key| image_has_setting(&file, key)));
        for key in ["coterie.old", "coterie.other", "coterie.i", "coterie.", "coterie.;", "id"] {
            assert!(!image_has_setting(&file, key), "{key}");
        }
        assert!(!image_has_setting(b"\x7fELF coterie.id", "coterie.id"));
    }

    #[test]
    fn all_listed_settings_are_parsed() {
        for name in names(LIST) {
            let result = Settings::parse(&format!("coterie.{name}=?"));
            assert!(matches!(result, Err(SettingsError::Bad(..))), "{name}: {result:?}");
        }
    }
}
