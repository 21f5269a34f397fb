//! Which backups are encrypted, and with which key they are opened.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use backup::{ENVELOPE_MAGIC, MasterKey, OtherKey, State};
use crypto::Random;

use super::files::{self, Watched};
use crate::cluster::state::Description;
use crate::cluster::{keys, master_key, trust};
use crate::script;

/// The options `--encrypt` and `--key`.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// Whether the backup is encrypted even if nothing requires it.
    pub is_wanted: bool,
    /// The absolute path of the master key.
    pub key: Option<PathBuf>,
}

impl Protection {
    /// The key for a backup of this state, if it is to be encrypted.
    pub(super) fn key_for(
        &self,
        description: &Description,
        state: &State,
    ) -> anyhow::Result<Option<MasterKey>> {
        if !(self.is_wanted || self.key.is_some() || state.is_confidential()) {
            return Ok(None);
        }
        let key = master_key::current(self.key.as_deref())?.context(
            "this backup is encrypted with the cluster's master key; name its file with --key",
        )?;
        if state.is_confidential() {
            let (own, shown) =
                (state.security().authorities.anchors(&key.sealing()), trust::fetch(description)?);
            ensure!(
                own.iter().any(|it| shown.contains(it)),
                "that is not the master key of this cluster"
            );
        }
        let (security, sealing) = (state.security(), key.sealing());
        ensure!(
            security.stale_count(&sealing) == 0
                && security.authorities.sealer(&sealing).name() == sealing.name(),
            "the master key is being replaced; first finish that with '{}'",
            script::on_this_cluster("key rotate")
        );
        Ok(Some(key))
    }
}

/// Writes and verifies the encrypted copy.
pub(super) fn seal(key: &MasterKey, plain: File, mut out: File) -> anyhow::Result<()> {
    files::announce("encrypting the backup");
    let ends = (Watched(plain), BufWriter::new(Watched(out.try_clone()?)));
    backup::seal(key, &mut Random::new(keys::new_secret()?), ends)?;
    out.rewind()?;
    backup::unseal(std::slice::from_ref(key), BufReader::new(Watched(out)), io::sink()).map(drop)
}

/// The content of a file, and the key if it is encrypted. With a `given` key it must be, or else whoever can
/// replace the file could leave out the signature.
pub(super) fn unseal(
    file: File,
    given: Option<&Path>,
) -> anyhow::Result<(File, Option<MasterKey>)> {
    let mut start = [0; ENVELOPE_MAGIC.len()];
    if file.read_exact_at(&mut start, 0).is_err() || start != ENVELOPE_MAGIC.as_bytes() {
        ensure!(
            given.is_none(),
            "it is not signed, so --key cannot verify it; without --key it is read anyway"
        );
        return Ok((file, None));
    }
    let keys = given.map_or_else(master_key::known, |path| Ok(vec![master_key::read(path)?]))?;
    let keys =
        Vec::from_iter(keys.iter().cloned().chain(keys.iter().filter_map(MasterKey::previous)));
    let mut plain = files::scratch_in_state()?;
    files::announce("decrypting the backup");
    let key = match backup::unseal(&keys, BufReader::new(Watched(file)), BufWriter::new(&plain)) {
        Err(error) if error.is::<OtherKey>() && given.is_none() => {
            anyhow::bail!(
                "it is encrypted; name the file with the master key of its cluster with --key"
            )
        }
        key => key?.clone(),
    };
    plain.rewind()?;
    Ok((plain, Some(key)))
}
