//! The ledger as a transparency log, in the formats of C2SP: `signed-note`, `tlog-checkpoint`, `tlog-tiles`,
//! `tlog-cosignature`, and the request of `tlog-witness`.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;

use base64ct::{Base64, Encoding};
use crypto::{Digest, Hasher, KEY_BYTES, Keyring, Signature, SigningKey, VerifyingKey};

/// The number of hashes in a full tile.
pub const TILE_WIDTH: u64 = 256;

/// The types of signatures.
const ED25519: u8 = 1;
const COSIGNATURE: u8 = 4;

/// A public key with the name under which it signs notes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NoteKey {
    /// It has neither a space nor a plus sign.
    pub name: String,
    /// The key.
    pub key: VerifyingKey,
}

impl NoteKey {
    /// The key of a replica. Its name is the origin of the ledger, which no change of the replicas affects.
    pub fn of_replica(key: VerifyingKey, keyring: &Keyring) -> NoteKey {
        NoteKey { name: format!("coterie/{}", keyring.founding_group()), key }
    }

    /// Parses a verifier key, `NAME+ID+KEY`. Witnesses publish theirs with either type.
    pub fn parse(text: &str) -> Option<NoteKey> {
        let (name, rest) = text.split_once('+')?;
        let mut bytes = [0; 1 + KEY_BYTES];
        let (&kind, key) =
            Base64::decode(rest.split_once('+')?.1, &mut bytes).ok()?.split_first()?;
        let it = NoteKey {
            name: name.into(),
            key: VerifyingKey::from_bytes(key.try_into().ok()?).ok()?,
        };
        let is_plain = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
        (is_plain && matches!(kind, ED25519 | COSIGNATURE) && it.encode(kind) == text).then_some(it)
    }

    /// The verifier key for the signatures of a log.
    pub fn to_text(&self) -> String {
        self.encode(ED25519)
    }

    fn encode(&self, kind: u8) -> String {
        let key = Base64::encode_string(&[&[kind][..], &self.key.to_bytes()].concat());
        format!("{}+{:08x}+{key}", self.name, u32::from_be_bytes(self.id(kind)))
    }

    fn id(&self, kind: u8) -> [u8; 4] {
        let mut hasher = Hasher::new();
        hasher.update(self.name.as_bytes()).update(&[b'\n', kind]).update(&self.key.to_bytes());
        hasher.finish().0.as_chunks().0[0]
    }

    fn line(&self, signature: &[u8]) -> String {
        format!("\u{2014} {} {}\n", self.name, Base64::encode_string(signature))
    }
}

/// A head of the tree as a signed note.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Checkpoint {
    text: String,
    /// The line of the replica's signature, and those of the witnesses.
    signatures: Vec<String>,
}

impl Checkpoint {
    /// Signs the root at a size with the key of a replica.
    pub fn sign(size: u64, root: Digest, key: &SigningKey, keyring: &Keyring) -> Checkpoint {
        let signer = NoteKey::of_replica(key.verifying_key(), keyring);
        let text = format!("{}\n{size}\n{}\n", signer.name, Base64::encode_string(&root.0));
        let signature = [&signer.id(ED25519)[..], &key.sign_long(text.as_bytes()).0].concat();
        Checkpoint { signatures: Vec::from([signer.line(&signature)]), text }
    }

    /// The note with all signatures.
    pub fn to_note(&self) -> String {
        format!("{}\n{}", self.text, self.signatures.concat())
    }

    /// The number of witnesses that have signed.
    pub fn cosignatures(&self) -> usize {
        self.signatures.len() - 1
    }

    /// The body of `add-checkpoint`, for a witness that knows the size `old`.
    pub fn request(&self, old: u64, proof: &[Digest]) -> String {
        let proof =
            String::from_iter(proof.iter().map(|hash| Base64::encode_string(&hash.0) + "\n"));
        format!("old {old}\n{proof}\n{}\n{}", self.text, self.signatures[0])
    }

    /// Adds the signature of a witness from its response. Returns false if that has no valid one.
    pub fn add_cosignature(&mut self, witness: &NoteKey, response: &[u8]) -> bool {
        let start = format!("\u{2014} {} ", witness.name);
        let lines = response.split(|byte| *byte == b'\n').filter_map(|it| str::from_utf8(it).ok());
        let mut signatures =
            lines.filter_map(|line| Base64::decode_vec(line.strip_prefix(&start)?).ok());
        let found = signatures.find(|it| it.starts_with(&witness.id(COSIGNATURE)));
        let line =
            found.filter(|it| self.is_cosigned(&witness.key, &it[4..])).map(|it| witness.line(&it));
        line.map(|line| self.signatures.push(line)).is_some()
    }

    fn is_cosigned(&self, key: &VerifyingKey, signature: &[u8]) -> bool {
        let Some((time, signature)) = signature.split_first_chunk() else { return false };
        let message = format!("cosignature/v1\ntime {}\n{}", u64::from_be_bytes(*time), self.text);
        signature
            .try_into()
            .is_ok_and(|it| key.verifies_message(message.as_bytes(), &Signature(it)))
    }
}

/// A tile of hashes, or a bundle of leaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tile {
    /// `None` for a bundle.
    pub level: Option<u32>,
    index: u64,
    width: u64,
}

impl Tile {
    /// Parses what follows `tile/` in a path, such as `0/x001/234.p/5`. Each tile has only one path. `None`
    /// also stands for a tile beyond any ledger.
    pub fn parse(path: &str) -> Option<Tile> {
        let (level, rest) = path.split_once('/')?;
        let level = if level == "entries" { None } else { Some(level.parse().ok()?) };
        let (index, width) = rest.split_once(".p/").unwrap_or((rest, "256"));
        let index: u64 = index.replace(['x', '/'], "").parse().ok()?;
        let tile = Tile { level, index, width: width.parse().ok()? };
        let leaves = TILE_WIDTH.checked_pow(level.unwrap_or(0).checked_add(1)?)?;
        let fits = leaves.checked_mul(index.checked_add(1)?)? <= base::limits::BFT_NUMBER_MAX;
        (fits && (1..=TILE_WIDTH).contains(&tile.width) && tile.path() == path).then_some(tile)
    }

    fn path(self) -> String {
        let mut path = format!("{:03}", self.index % 1_000);
        let mut rest = self.index / 1_000;
        while rest > 0 {
            path = format!("x{:03}/{path}", rest % 1_000);
            rest /= 1_000;
        }
        let level = self.level.map_or("entries".into(), |level| level.to_string());
        let partial = (self.width < TILE_WIDTH).then(|| format!(".p/{}", self.width));
        format!("{level}/{path}{}", partial.unwrap_or_default())
    }

    /// The positions below each of its hashes.
    pub fn subtrees(self) -> impl Iterator<Item = Range<u64>> {
        let leaves = self.leaves_per_hash();
        self.positions().step_by(leaves as usize).map(move |first| first..first + leaves)
    }

    /// All positions below it.
    pub fn positions(self) -> Range<u64> {
        let first = self.index * TILE_WIDTH * self.leaves_per_hash() + 1;
        first..first + self.width * self.leaves_per_hash()
    }

    fn leaves_per_hash(self) -> u64 {
        TILE_WIDTH.pow(self.level.unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::{key, keyring};

    #[test]
    fn a_tile_has_one_path() {
        let positions = |path| Tile::parse(path).map(Tile::positions);
        assert_eq!(positions("0/000"), Some(1..257));
        assert_eq!(positions("entries/x001/x234/067.p/5"), Some(315_921_153..315_921_158));
        assert_eq!(positions("2/001.p/1"), Some(16_777_217..16_842_753));
        let huge = "0/x018/x446/x744/x073/x709/x551/615";
        let wrong =
            ["", "0/0", "00/000", "0/x000/001", "0/001/002", "0/000.p/0", "0/000.p/256", "0/+01"];
        for path in wrong.into_iter().chain(["0/000.p/01", "7/000", "4294967295/000", huge]) {
            assert_eq!(positions(path), None, "{path}");
        }
    }

    #[test]
    fn a_verifier_key_is_refused_after_any_change() {
        let key = NoteKey::of_replica(key(1).verifying_key(), &keyring());
        for text in [key.encode(ED25519), key.encode(COSIGNATURE)] {
            assert_eq!(NoteKey::parse(&text).as_ref(), Some(&key));
            for at in 0..text.len() {
                let mut changed = text.clone().into_bytes();
                changed[at] ^= 1;
                assert_eq!(NoteKey::parse(str::from_utf8(&changed).unwrap()), None, "{at}");
            }
        }
    }

    #[test]
    fn only_a_valid_cosignature_is_added() {
        let witness = NoteKey { name: "witness.example".into(), key: key(9).verifying_key() };
        let sign = |size| Checkpoint::sign(size, Digest([1; 32]), &key(1), &keyring());
        let cosign = |size| {
            let signature =
                key(9).sign_long(format!("cosignature/v1\ntime 7\n{}", sign(size).text).as_bytes());
            witness
                .line(&[&witness.id(COSIGNATURE)[..], &7_u64.to_be_bytes(), &signature.0].concat())
        };
        let mut checkpoint = sign(5);
        for wrong in
            [String::new(), cosign(6), witness.line(&witness.id(COSIGNATURE)), sign(5).to_note()]
        {
            assert!(!checkpoint.add_cosignature(&witness, wrong.as_bytes()), "{wrong}");
        }
        assert!(
            checkpoint
                .add_cosignature(&witness, (witness.line(b"other key") + &cosign(5)).as_bytes())
        );
        assert_eq!(checkpoint.to_note(), sign(5).to_note() + &cosign(5));
    }
}
