//! Puts together the settings and the keys of the node from what the platform passes.

use alloc::string::String;
use alloc::vec::Vec;

use bootdisk::UserData;
use node::{Identity, LinkKey, MachineArea, Settings, SettingsError};
use platform::power::Exit;
use platform::{boot, firmware};

use crate::{note, refuse};

/// The firmware configuration file in which the hypervisor provides the node's keys. Hypervisors without
/// such files pass them as the initial RAM disk.
const KEYS_FILE: &str = "opt/coterie/keys";
/// The firmware configuration file with the key of the node's links.
const LINK_KEY_FILE: &str = "opt/coterie/link-key";

/// The sources of the settings, of which the last wins: the user data, and then the command line. `None` if
/// the machine has booted from a disk, and has no settings at all.
#[optimize(size)]
pub fn layers(user_data: &[UserData]) -> Option<Vec<String>> {
    let line =
        boot::command_line().unwrap_or_else(|| refuse(Exit::Settings, &SettingsError::Unreadable));
    let mut layers: Vec<&str> = user_data.iter().map(|it| it.settings.as_str()).collect();
    layers.retain(|layer| layer.contains("coterie."));
    if !layers.is_empty() {
        layers.insert(0, UserData::DEFAULTS);
    } else if bootdisk::Start::of(line).is_some() && !line.contains("coterie.id=") {
        return None;
    }
    layers.push(line);
    Some(layers.into_iter().map(String::from).collect())
}

/// The settings in these layers. Stops the machine if they are wrong.
#[optimize(size)]
pub fn settings(layers: &[String]) -> Settings {
    let layers = Vec::from_iter(layers.iter().map(String::as_str));
    Settings::parse_layers(&layers).unwrap_or_else(|error| refuse(Exit::Settings, &error))
}

/// Applies the settings that an operator has changed. They may no longer suit the hypervisor's, and a node
/// that refused to start could never be told others.
#[optimize(size)]
pub fn apply_overrides(settings: &mut Settings, area: &mut MachineArea) {
    let words = area.trial.as_ref().map_or(&area.overrides.confirmed, |trial| &trial.words);
    if words.is_empty() {
        return;
    }
    match Settings::with_overrides(&area.given, words) {
        Ok(changed) => *settings = changed,
        Err(error) => {
            note(&format_args!("the changed settings are ignored: {error}"));
            area.trial = None;
            area.overrides.confirmed.clear();
        }
    }
}

/// The node's keys, if it has and uses some.
#[optimize(size)]
pub fn identity(settings: &Settings, user_data: Vec<UserData>) -> Option<Identity> {
    if settings.signs == Some(false) {
        return None;
    }
    let take = |file: &mut [u8]| {
        Identity::take(settings.id, settings.cluster, file)
            .unwrap_or_else(|error| refuse(Exit::Settings, &error))
    };
    let mut file = [0; Identity::FILE_MAX_BYTES];
    let found = match firmware::read_file(KEYS_FILE, &mut file) {
        Ok(None) => boot::take_initrd(&mut file),
        found => found,
    };
    match (found, user_data.into_iter().rev().find_map(|it| it.keys)) {
        (Ok(Some(length)), _) => Some(take(&mut file[..length])),
        (Ok(None), Some(mut file)) => Some(take(&mut file)),
        (Ok(None), None) if settings.signs == Some(true) => refuse(
            Exit::Settings,
            &"coterie.services names bft, and the hypervisor gives no keys for it",
        ),
        (Ok(None), None) => None,
        (Err(firmware::TooLong), _) => {
            refuse(Exit::Settings, &"the file with the keys is too long")
        }
    }
}

/// The key of the node's links, if it has one.
#[optimize(size)]
pub fn link_key(settings: &Settings, user_data: &mut [UserData]) -> Option<LinkKey> {
    let mut file = [0; LinkKey::FILE_MAX_BYTES];
    let mut given = user_data.iter_mut().rev().find_map(|it| it.link_key.take());
    // A file that is too long is as wrong as an empty one.
    let file = match firmware::read_file(LINK_KEY_FILE, &mut file).unwrap_or(Some(0)) {
        Some(length) => &mut file[..length],
        None => &mut given.as_mut()?[..],
    };
    let key = LinkKey::take((settings.cluster, settings.id), file);
    Some(key.unwrap_or_else(|error| refuse(Exit::Settings, &error)))
}
