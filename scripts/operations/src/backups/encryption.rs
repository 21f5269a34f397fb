//! Which backups are encrypted, and with which key they are opened.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use api::activity::{self, Watched};
use api::cluster::SHELL_TIMEOUT;
use api::transport::Reply;
use api::{Cluster, keys, master_key, trust};
use backup::{ENVELOPE_MAGIC, MasterKey, OtherKey, PublicKey, State};
use crypto::{Digest, Random, Signature};
use hostkit::state_dir::StateDir;

use super::files;

/// The options of `backup` that concern encryption.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// Whether the backup is encrypted even if nothing requires it.
    pub is_wanted: bool,
    /// The absolute path of the master key.
    pub key: Option<PathBuf>,
    /// The absolute path of the public key, for a user who lacks the master key.
    pub public_key: Option<PathBuf>,
    /// Whether the master key is lost, so that the backup gets a new one.
    pub is_key_lost: bool,
}

/// How a backup is encrypted and signed.
pub(super) enum Encryption<'a> {
    /// With the master key.
    Master(MasterKey),
    /// With the public key, and the signature of a node of this cluster.
    Public(PublicKey, &'a dyn Cluster),
}

impl Protection {
    /// How a backup of this state is encrypted, if it is.
    pub(super) fn choose<'a>(
        &self,
        cluster: &'a dyn Cluster,
        state: &State,
    ) -> anyhow::Result<Option<Encryption<'a>>> {
        Ok(match &self.public_key {
            Some(path) => Some(Encryption::Public(master_key::read_public(path)?, cluster)),
            None if self.is_key_lost => {
                Some(Encryption::Master(MasterKey::new(keys::new_secret()?)))
            }
            None => self.key_for(cluster, state)?.map(Encryption::Master),
        })
    }

    fn key_for(&self, cluster: &dyn Cluster, state: &State) -> anyhow::Result<Option<MasterKey>> {
        if !(self.is_wanted || self.key.is_some() || state.is_confidential()) {
            return Ok(None);
        }
        let key = master_key::current(cluster, self.key.as_deref())?.context(
            "this backup is encrypted with the cluster's master key; name its file with --key, or that of \
             its public key with --public-key",
        )?;
        if state.is_confidential() {
            let own = state.security().authorities.anchors(&key.sealing());
            let shown = trust::fetch(cluster)?;
            ensure!(
                own.iter().any(|it| shown.contains(it)),
                "that is not the master key of this cluster"
            );
        }
        let security = state.security();
        let sealing = key.sealing();
        ensure!(
            security.stale_count(&sealing) == 0
                && security.authorities.sealer(&sealing).name() == sealing.name(),
            "the master key is being replaced; first finish that with '{}'",
            cluster.command("key rotate")
        );
        Ok(Some(key))
    }
}

impl Encryption<'_> {
    /// The name of the master key that opens the backup.
    pub(super) fn key_name(&self) -> String {
        match self {
            Encryption::Master(key) => key.name(),
            Encryption::Public(key, _) => key.name.clone(),
        }
    }

    /// Writes and verifies the encrypted copy.
    pub(super) fn seal(&self, plain: File, mut out: File) -> anyhow::Result<()> {
        activity::announce("encrypting the backup");
        let sealed = BufWriter::new(Watched(out.try_clone()?));
        let random = &mut Random::new(keys::new_secret()?);
        match self {
            Encryption::Master(key) => {
                backup::seal(key, random, Watched(plain), sealed)?;
                out.rewind()?;
                backup::unseal(std::slice::from_ref(key), BufReader::new(Watched(out)), io::sink())
                    .map(drop)
            }
            Encryption::Public(key, cluster) => {
                let hash = backup::hash_of(Watched(plain.try_clone()?))?;
                let sealed = backup::seal_for(
                    key,
                    &signature(*cluster, key, hash)?,
                    random,
                    Watched(plain),
                    sealed,
                )?;
                out.rewind()?;
                ensure!(
                    sealed.read_back(BufReader::new(Watched(out)))? == hash,
                    "it differs from what was written"
                );
                Ok(())
            }
        }
    }
}

/// Asks a node to sign the hash of a backup for this key.
fn signature(cluster: &dyn Cluster, key: &PublicKey, hash: Digest) -> anyhow::Result<Signature> {
    let request = |port| {
        let request =
            cluster.agent(SHELL_TIMEOUT).post(format!("http://{port}/v1/backups/signature"));
        Reply::read(request.send(hash.to_string()))
    };
    let answer = api::document(api::send(cluster, request)?)
        .context("the cluster does not sign the backup")?;
    let used = answer["master_key"].as_str().unwrap_or_default();
    ensure!(
        used == key.name,
        "the public key is that of the master key {}, and the cluster has the key {}; \
         get the right one with '{}'",
        key.name,
        used.escape_debug(),
        cluster.command("key public")
    );
    let bytes = answer["signature"].as_str().and_then(|it| hex::FromHex::from_hex(it).ok());
    bytes.map(Signature).context("the node's signature is malformed")
}

/// Whether this is the master key of a cluster that has this state, as far as that can be told without a
/// majority.
pub(super) fn is_key_of(cluster: &dyn Cluster, state: &State, key: &MasterKey) -> bool {
    let (trusted, security) = (cluster.credentials().anchors, state.security());
    let is_trusted =
        || security.authorities.anchors(&key.sealing()).iter().any(|it| trusted.contains(it));
    security.is_opened_by(&key.sealing()) && (trusted.is_empty() || is_trusted())
}

/// Where the master key for reading a backup may be.
pub(super) struct KeySources<'a> {
    /// The state directory, which has the keys that were kept.
    pub(super) state: &'a StateDir,
    /// The file of `--key`. If there is one, no other key is tried.
    pub(super) given: Option<&'a Path>,
    /// The key of the cluster that the backup is for.
    pub(super) of_cluster: Option<MasterKey>,
}

impl KeySources<'_> {
    /// The keys to try, followed by those that they are replacing.
    fn keys(&self) -> anyhow::Result<Vec<MasterKey>> {
        let mut keys = match self.given {
            Some(path) => vec![master_key::read(path)?],
            None => {
                master_key::kept(self.state)?.into_iter().chain(self.of_cluster.clone()).collect()
            }
        };
        keys.extend(Vec::from_iter(keys.iter().filter_map(MasterKey::previous)));
        Ok(keys)
    }
}

/// A backup in clear.
pub(super) struct Unsealed {
    pub(super) file: File,
    /// The key with which the backup was encrypted and signed, if it was.
    pub(super) key: Option<MasterKey>,
}

/// Decrypts a file if it is encrypted. With a given key it must be, or else whoever can replace the file
/// could leave out the signature.
pub(super) fn unseal(file: File, sources: &KeySources<'_>) -> anyhow::Result<Unsealed> {
    let given = sources.given;
    if !files::begins_with(&file, ENVELOPE_MAGIC.as_bytes()) {
        ensure!(
            given.is_none(),
            "it is not signed, so --key cannot verify it; without --key it is read anyway"
        );
        return Ok(Unsealed { file, key: None });
    }
    let keys = sources.keys()?;
    let mut plain = files::scratch_in(sources.state)?;
    activity::announce("decrypting the backup");
    let key = match backup::unseal(&keys, BufReader::new(Watched(file)), BufWriter::new(&plain)) {
        Err(error) if error.is::<OtherKey>() && given.is_none() => {
            anyhow::bail!(
                "it is encrypted; name the file with the master key of its cluster with --key"
            )
        }
        key => key?.clone(),
    };
    plain.rewind()?;
    Ok(Unsealed { file: plain, key: Some(key) })
}
