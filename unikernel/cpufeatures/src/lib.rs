//! Tells the libraries for cryptography which instructions they may use.
//!
//! They ask the crate of this name, whose published version answers "none" on a machine without an operating
//! system. Here `platform` decides at boot.
//!
//! AVX2 is never offered. It would serve SHA-512, whose inputs are a block or two, and a way to verify
//! signatures that is slower than the tables of `crypto`. The cipher has faster vector code of its own.
#![no_std]
#![forbid(unsafe_code)]

use core::sync::atomic::{AtomicBool, Ordering};

static USES_SHA: AtomicBool = AtomicBool::new(false);

/// Enables the SHA extensions. On a processor without them or SSE4.1, the next digest raises an exception.
pub fn enable_sha() {
    USES_SHA.store(true, Ordering::Relaxed);
}

/// Whether [`enable_sha`] has been called.
#[inline]
pub fn uses_sha() -> bool {
    USES_SHA.load(Ordering::Relaxed)
}

/// Defines a module that tells whether all the named features may be used.
#[macro_export]
macro_rules! new {
    ($name:ident, "sha", "sse4.1") => {
        $crate::new!(@module $name, $crate::uses_sha());
    };
    ($name:ident, $($feature:literal),+) => {
        $crate::new!(@module $name, false);
    };
    (@module $name:ident, $answer:expr) => {
        mod $name {
            #[derive(Clone, Copy, Debug)]
            pub struct InitToken;

            impl InitToken {
                #[inline(always)]
                pub fn get(&self) -> bool {
                    get()
                }
            }

            #[inline(always)]
            pub fn init() -> InitToken {
                InitToken
            }

            #[inline(always)]
            pub fn init_get() -> (InitToken, bool) {
                (InitToken, get())
            }

            #[inline(always)]
            pub fn get() -> bool {
                $answer
            }
        }
    };
}
