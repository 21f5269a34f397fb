//! `wasi:config`: the environment and the secrets of the container.

use alloc::vec::Vec;

use crate::abi::{Slice, exports, give_list, lower_as};
use crate::system::Errno;
use crate::{cli, filesystem};

const SECRETS: &[u8] = b"run/secrets/";

/// The case `io` of `error`.
struct Error(&'static str);

lower_as!(Error => Result<(), &str>, |it| Err(it.0));

const UNREADABLE: Error = Error("the secrets cannot be read: too many files may be open");
const BINARY: Error = Error("the secret is not UTF-8: read it as a file in /run/secrets");

fn secret(name: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    if name.contains(&b'/') || name.contains(&0) {
        return Ok(None);
    }
    match filesystem::read_file(&[SECRETS, name].concat()) {
        Ok(value) => Ok(Some(value)),
        Err(Errno::NOENT | Errno::NOTDIR | Errno::ISDIR | Errno::NAMETOOLONG) => Ok(None),
        Err(_) => Err(UNREADABLE),
    }
}

fn is_text(value: &[u8]) -> bool {
    str::from_utf8(value).is_ok()
}

/// A variable hides a secret with the same name.
fn get(key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    if let Some((_, value)) = cli::variables(&cli::environment()).find(|(name, _)| *name == key) {
        return Ok(Some(value.to_vec()));
    }
    secret(key)?.map(|value| if is_text(&value) { Ok(value) } else { Err(BINARY) }).transpose()
}

/// Leaves out the secrets that are no text.
fn get_all() -> Result<Slice, Error> {
    let environment = cli::environment();
    let variables = cli::variables(&environment);
    let mut all: Vec<_> = variables.map(|(name, value)| (name.to_vec(), value.to_vec())).collect();
    let names = match filesystem::list_directory(SECRETS) {
        Err(Errno::NOENT | Errno::NOTDIR) => Vec::new(),
        names => names.map_err(|_| UNREADABLE)?,
    };
    for name in names {
        if all.iter().all(|(known, _)| *known != name)
            && let Some(value) = secret(&name)?.filter(|value| is_text(value))
        {
            all.push((name, value));
        }
    }
    Ok(give_list(all))
}

exports! { "wasi:config/store@0.2.0-rc.1":
    "get"(key[n]: Slice) -> memory { get(&key.bytes()) }
    "get-all"() -> memory { get_all() }
}
