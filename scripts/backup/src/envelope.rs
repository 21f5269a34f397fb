//! Encrypted and signed backups: files of age, version 1 (<https://c2sp.org/age>), for one X25519 key.
//!
//! A second stanza, which `age` ignores, has the Ed25519 signature of the content's SHA-256 hash. So knowing
//! the public key is not enough to make a backup that is accepted: the master key must sign it, or a
//! node that has a key derived from it. The crate `age` would add 152 crates to
//! the first build; this is only the framing around the ciphers that the nodes have anyway.

use std::io::{self, BufRead, Read, Seek, Write};

use anyhow::{Context, ensure};
use base64ct::{Base64Unpadded, Encoding};
use crypto::{Cipher, Digest, Hasher, KEY_BYTES, Random, Signature, TAG_BYTES};
use crypto::{hkdf, hmac, public_key, shared_secret};

use crate::{MasterKey, PublicKey};

/// The first bytes of an encrypted backup.
pub const ENVELOPE_MAGIC: &str = "age-encryption.org/v1\n";
const KEY_STANZA: &str = "-> X25519 ";
const SIGNATURE_STANZA: &str = "-> coterie-signature ";
const END: &str = "--- ";
const HEADER_MAX_BYTES: u64 = 4_096;
const CHUNK_BYTES: usize = 64 * 1024;
const DAMAGED: &str = "the encrypted backup is damaged, or incomplete";

const FILE_KEY_BYTES: usize = 16;
/// The length of the random salt with which the payload begins.
const PAYLOAD_NONCE_BYTES: usize = 16;

type FileKey = [u8; FILE_KEY_BYTES];
type ChunkNonce = [u8; 12];

/// None of the keys is that of the file.
#[derive(Debug, thiserror::Error)]
#[error("the backup is encrypted with another key")]
pub struct OtherKey;

/// A file that was just encrypted. It has the key of that one file.
pub struct Sealed(FileKey);

impl Sealed {
    /// Decrypts the file again, and returns the hash of its content.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn read_back(&self, mut file: impl BufRead) -> anyhow::Result<Digest> {
        let header = read_header(&mut file).context(DAMAGED)?;
        decrypt(&self.0, &header, file, io::sink())
    }
}

/// The hash of a backup, which is what is signed.
///
/// # Errors
/// If the file fails.
pub fn hash_of(mut plain: impl Read + Seek) -> anyhow::Result<Digest> {
    let mut hasher = Hasher::new();
    plain.rewind()?;
    for_chunks(&mut plain, CHUNK_BYTES, |chunk, _| Ok(_ = hasher.update(chunk)))?;
    Ok(hasher.finish())
}

/// Encrypts and signs all of `plain`.
///
/// # Errors
/// If a file fails.
pub fn seal(
    key: &MasterKey,
    random: &mut Random,
    mut plain: impl Read + Seek,
    out: impl Write,
) -> anyhow::Result<()> {
    let signature = key.backup_signer().sign_message(&hash_of(&mut plain)?.0);
    seal_for(&key.public(), &signature, random, plain, out).map(drop)
}

/// Encrypts all of `plain`, with the signature of its [hash](hash_of).
///
/// # Errors
/// If a file fails.
pub fn seal_for(
    key: &PublicKey,
    signature: &Signature,
    random: &mut Random,
    mut plain: impl Read + Seek,
    mut out: impl Write,
) -> anyhow::Result<Sealed> {
    let file_key = random.number().to_le_bytes();
    let nonce = random.number().to_le_bytes();
    out.write_all(header(key, &file_key, random.bytes(), signature)?.as_bytes())?;
    out.write_all(&nonce)?;
    let cipher = Cipher::new(&hkdf(&file_key, &nonce, "payload"));
    plain.rewind()?;
    for_chunks(&mut plain, CHUNK_BYTES, |chunk, nonce| {
        let tag = cipher.encrypt_with(nonce, &[], chunk);
        Ok(out.write_all(chunk).and_then(|()| out.write_all(&tag))?)
    })?;
    out.flush()?;
    Ok(Sealed(file_key))
}

fn header(
    key: &PublicKey,
    file_key: &FileKey,
    ephemeral: [u8; KEY_BYTES],
    signature: &Signature,
) -> anyhow::Result<String> {
    let share = public_key(ephemeral);
    let shared = shared_secret(ephemeral, &key.recipient).context("the public key is unusable")?;
    let cipher = wrapping(&shared, &share, &key.recipient);
    let mut wrapped = *file_key;
    let tag = cipher.encrypt(0, &[], &mut wrapped);
    let share = Base64Unpadded::encode_string(&share);
    let wrapped = Base64Unpadded::encode_string(&[wrapped, tag].concat());
    let signature = Base64Unpadded::encode_string(&signature.0);
    let header = format!(
        "{ENVELOPE_MAGIC}{KEY_STANZA}{share}\n{wrapped}\n{SIGNATURE_STANZA}{signature}\n\n{END}"
    );
    Ok(format!("{header}{}\n", authenticator(file_key, &header)))
}

/// The cipher for the key of the file.
fn wrapping(shared_secret: &[u8], share: &[u8], recipient: &[u8]) -> Cipher {
    Cipher::new(&hkdf(shared_secret, &[share, recipient].concat(), "age-encryption.org/v1/X25519"))
}

/// The message authentication code of a header up to [`END`].
fn authenticator(file_key: &FileKey, header: &str) -> String {
    let key = hkdf(file_key, &[], "header");
    Base64Unpadded::encode_string(&hmac(&*key, &mut [header.trim_end().as_bytes()].into_iter()))
}

/// Decrypts a file, and returns which of the keys has signed it. Until then, `out` must not be trusted.
///
/// # Errors
/// [`OtherKey`]; or if it is damaged, or not signed.
pub fn unseal(
    keys: &[MasterKey],
    mut file: impl BufRead,
    out: impl Write,
) -> anyhow::Result<&MasterKey> {
    let header = read_header(&mut file).context(DAMAGED)?;
    let found = keys.iter().find_map(|key| Some((key, unwrap(key, &header)?)));
    let (key, file_key) = found.ok_or(OtherKey)?;
    let signature = header.lines().find_map(|line| decode(line.strip_prefix(SIGNATURE_STANZA)?));
    let hash = decrypt(&file_key, &header, file, out)?;
    let signature = Signature(signature.context("the backup is not signed")?);
    let signers = [key.backup_signer(), security::backup_signer(&key.sealing())];
    let is_signed =
        signers.iter().any(|it| it.verifying_key().verifies_message(&hash.0, &signature));
    ensure!(is_signed, "the backup is not signed with its key");
    Ok(key)
}

/// Checks a header, and decrypts the rest of its file. Returns the hash of the content.
fn decrypt(
    file_key: &FileKey,
    header: &str,
    mut file: impl BufRead,
    mut out: impl Write,
) -> anyhow::Result<Digest> {
    let (covered, given) = header.split_at(header.rfind(END).context(DAMAGED)? + END.len());
    ensure!(given == authenticator(file_key, covered) + "\n", DAMAGED);
    let mut nonce = [0; PAYLOAD_NONCE_BYTES];
    file.read_exact(&mut nonce).context(DAMAGED)?;
    let cipher = Cipher::new(&hkdf(file_key, &nonce, "payload"));
    let mut hasher = Hasher::new();
    for_chunks(&mut file, CHUNK_BYTES + TAG_BYTES, |chunk, nonce| {
        let (text, tag) = chunk.split_last_chunk_mut().context(DAMAGED)?;
        cipher.decrypt_with(nonce, &[], text, tag).ok().context(DAMAGED)?;
        hasher.update(text);
        Ok(out.write_all(text)?)
    })?;
    out.flush()?;
    Ok(hasher.finish())
}

fn read_header(file: &mut impl BufRead) -> io::Result<String> {
    let mut header = String::new();
    let mut file = file.take(HEADER_MAX_BYTES);
    loop {
        let start = header.len();
        if file.read_line(&mut header)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        } else if header[start..].starts_with(END) {
            return Ok(header);
        }
    }
}

fn unwrap(key: &MasterKey, header: &str) -> Option<FileKey> {
    header.lines().zip(header.lines().skip(1)).find_map(|(line, body)| {
        let share: [u8; KEY_BYTES] = decode(line.strip_prefix(KEY_STANZA)?)?;
        let body: [u8; FILE_KEY_BYTES + TAG_BYTES] = decode(body)?;
        let mut file_key = *body.first_chunk()?;
        let tag = body.last_chunk()?;
        let cipher = wrapping(&shared_secret(key.secret, &share)?, &share, &public_key(key.secret));
        cipher.decrypt(0, &[], &mut file_key, tag).ok().map(|()| file_key)
    })
}

fn decode<const N: usize>(text: &str) -> Option<[u8; N]> {
    Base64Unpadded::decode_vec(text).ok()?.try_into().ok()
}

/// The nonce of a chunk: its number in 11 bytes, big-endian, and a byte that marks the last chunk.
fn chunk_nonce(number: u64, is_last: bool) -> ChunkNonce {
    let mut nonce = ChunkNonce::default();
    let [_, _, _, counter @ .., flag] = &mut nonce;
    *counter = number.to_be_bytes();
    *flag = is_last.into();
    nonce
}

/// Hands each chunk of this many bytes to `handle`, with its nonce.
fn for_chunks(
    file: &mut impl Read,
    bytes: usize,
    mut handle: impl FnMut(&mut [u8], ChunkNonce) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut read = |chunk: &mut Vec<u8>| {
        chunk.clear();
        file.take(bytes as u64).read_to_end(chunk)
    };
    let mut chunk = Vec::with_capacity(bytes);
    let mut next = Vec::with_capacity(bytes);
    read(&mut chunk)?;
    for number in 0_u64.. {
        let is_last = read(&mut next)? == 0;
        handle(&mut chunk, chunk_nonce(number, is_last))?;
        if is_last {
            break;
        }
        std::mem::swap(&mut chunk, &mut next);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(key: &MasterKey, plain: &[u8]) -> Vec<u8> {
        let mut file = Vec::new();
        seal(key, &mut Random::predictable(1), io::Cursor::new(plain), &mut file).unwrap();
        file
    }

    fn opened(key: &MasterKey, file: &[u8]) -> anyhow::Result<Vec<u8>> {
        let keys = [MasterKey::new([9; 32]), key.clone()];
        let mut plain = Vec::new();
        assert_eq!(unseal(&keys, file, &mut plain)?, key);
        Ok(plain)
    }

    #[test]
    fn a_file_of_any_length_opens_with_its_key_alone() {
        let key = MasterKey::parse(&MasterKey::new([1; 32]).to_text()).unwrap();
        for length in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES] {
            let plain = vec![7; length];
            let file = sealed(&key, &plain);
            assert_eq!(opened(&key, &file).unwrap(), plain);
            assert!(opened(&MasterKey::new([2; 32]), &file).unwrap_err().is::<OtherKey>());
            assert!(
                opened(&key, &file[..file.len().saturating_sub(CHUNK_BYTES + TAG_BYTES)]).is_err()
            );
        }
    }

    #[test]
    fn no_byte_can_be_changed_added_or_cut_off() {
        let key = MasterKey::new([1; 32]);
        let file = sealed(&key, b"content");
        assert!(opened(&key, &[&file, &[0][..]].concat()).is_err());
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(opened(&key, &changed).is_err() && opened(&key, &file[..at]).is_err(), "{at}");
        }
    }

    #[test]
    fn encrypting_for_the_key_is_not_signing() {
        let key = MasterKey::new([1; 32]);
        let signature =
            MasterKey::new([2; 32]).backup_signer().sign_message(&crypto::Digest::of(&[]).0);
        let mut file = header(&key.public(), &[3; 16], [4; 32], &signature).unwrap().into_bytes();
        let cipher = Cipher::new(&hkdf(&[3; 16], &[5; 16], "payload"));
        file.extend([5; 16]);
        file.extend(cipher.encrypt_with([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1], &[], &mut []));
        assert!(opened(&key, &file).unwrap_err().to_string().contains("not signed with"));
    }

    #[test]
    fn a_public_key_encrypts_what_a_node_has_signed() {
        let key = MasterKey::new([1; 32]);
        let text = key.public().to_text();
        let public =
            PublicKey::parse(&format!("\u{feff}{}", text.replace('\n', "\r\n\r\n"))).unwrap();
        assert_eq!(public.name, key.name());
        let hash = Digest::of(b"content");
        for (signer, is_accepted) in [(&key, true), (&MasterKey::new([2; 32]), false)] {
            let signature = security::backup_signer(&signer.sealing()).sign_message(&hash.0);
            let (plain, mut file) = (io::Cursor::new(b"content"), Vec::new());
            let sealed =
                seal_for(&public, &signature, &mut Random::predictable(1), plain, &mut file)
                    .unwrap();
            assert_eq!(sealed.read_back(&file[..]).unwrap(), hash);
            assert_eq!(opened(&key, &file).is_ok(), is_accepted);
        }
        for wrong in [
            "",
            &key.to_text(),
            &text.repeat(2),
            &text[..text.len() - 2],
            text.lines().last().unwrap(),
        ] {
            assert_eq!(PublicKey::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_key_file_has_one_key_and_perhaps_its_predecessor() {
        let both = MasterKey::new([1; 32]).successor([2; 32]);
        assert_eq!(MasterKey::parse(&both.to_text()).as_ref(), Some(&both));
        assert!(MasterKey::parse(&both.to_text().repeat(2)).is_none());
        let text = MasterKey::new([1; 32]).to_text();
        assert!(MasterKey::parse(&format!("\u{feff}{}", text.replace('\n', " \r\n"))).is_some());
        for wrong in
            ["", "# a", &text.repeat(2), &text[..text.len() - 2], &text.replace("AGE-", "EGA-")]
        {
            assert!(MasterKey::parse(wrong).is_none(), "{wrong}");
        }
    }
}
