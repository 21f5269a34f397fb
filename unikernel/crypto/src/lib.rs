//! Digests, signatures, and the keys of a group, for protocols with Byzantine nodes; random bytes, the
//! keys and handshakes of links, and secrets at rest.
//!
//! This is the only crate that uses `sha2` and `ed25519-dalek`, so that the whole cluster agrees on which
//! signatures are valid. This matters more than usual: RFC 8032 leaves some choices open, libraries differ
//! (K. Chalkias and others, "Taming the many EdDSAs", 2020), and two replicas that disagree about one
//! signature disagree about a certificate, which is a fork. The criteria here are:
//!
//! - **A key** is valid if it is in canonical form, and in the prime-order subgroup. This excludes points of
//!   small order, for which a signature could match many statements, and points with a component of small
//!   order.
//! - **A signature** is valid according to dalek's `verify_strict`: `s` is reduced, `R` is canonical and not
//!   of small order, and the equation holds without the cofactor. Such a signature is also valid according to
//!   RFC 8032.
//! - **The signed message** of a replica is always a [`Statement`]: protocol, cluster, epoch, members, phase,
//!   view, sequence number and digest, in a format of fixed length. So no signature can be reused with
//!   another meaning. The only exception is the checkpoint of a transparency log, which is longer.
//!
//! # Why there is no batch verification
//!
//! `ed25519_dalek::verify_batch` is about twice as fast, but has different criteria. It computes a sum with a
//! random coefficient for each signature, in which components of `R` of small order can cancel out: if a
//! coefficient is a multiple of eight, a signature passes that `verify_strict` rejects. The coefficients are
//! derived from the batch, so an attacker can try until this happens. Replicas verify different batches, so
//! they would disagree, and the attacker could choose where. To make batches consistent, each `R` would have
//! to be checked for membership in the subgroup, which costs as much as is saved. The alternative, the
//! cofactored equation everywhere, would accept signatures that third-party verifiers reject. A batch that
//! fails proves that a signature is invalid, but one that passes proves nothing, so batches are not useful as
//! a filter either.
//!
//! So each signature is verified individually, as late as possible, and no more of them than necessary: see
//! `apps/bft`, where votes are collected in one place. An invalid signature identifies its sender without any
//! search. What makes it cheap in a large group is that the keys never change: see [`Keyring::with_tables`].
//!
//! # Secrets
//!
//! [`SigningKey`] is zeroised when it is dropped, never printed, and cannot be copied. Signing is
//! deterministic (RFC 8032), and constant-time with respect to the secret. Verification does not involve
//! secrets.
#![cfg_attr(not(test), no_std)]
#![deny(unsafe_code)]

extern crate alloc;

mod cipher;
mod comb;
mod digest;
mod exchange;
mod handshake;
mod key;
mod keyring;
mod link_key;
mod random;
mod sealing;
mod small_order;
mod statement;
mod tables;

#[cfg(target_arch = "x86_64")]
pub use cipher::avx2::enable_avx2;
pub use cipher::{Cipher, Forged, TAG_BYTES};
pub use digest::{DIGEST_BYTES, Digest, Hasher};
pub use exchange::{public_key, shared_secret};
pub use handshake::{Established, Greeting, Handshake};
pub use key::{
    KEY_BYTES, KeyError, SIGNATURE_BYTES, Signature, SignatureError, SigningKey, VerifyingKey,
};
pub use keyring::{Keyring, KeyringError, Signed};
pub use link_key::{LinkKey, LinkKeyError};
pub use random::Random;
pub use sealing::{KeyName, SealingKey, hkdf, hmac};
pub use statement::Statement;
