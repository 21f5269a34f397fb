//! Bindings for `wasi:keyvalue`, `wasi:config` and `wasi:logging`. Types with the layout of C have that of
//! the canonical ABI, so the compiler lays out the results.

use core::mem::MaybeUninit;

/// A list or a string. The guest never frees memory.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct List<T>(*const T, usize);

pub type Bytes = List<u8>;

impl<T> List<T> {
    pub fn of(items: &[T]) -> List<T> {
        List(items.as_ptr(), items.len())
    }

    pub fn items(&self) -> &[T] {
        // SAFETY: the adapter or `of` has made it.
        unsafe { core::slice::from_raw_parts(self.0, self.1) }
    }
}

impl<T: core::fmt::Debug> core::fmt::Debug for List<T> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.items().fmt(f)
    }
}

/// A variant with two cases: an option, a result or `cas-error`.
#[repr(C, u8)]
#[derive(Clone, Copy)]
#[allow(dead_code, reason = "the adapter makes the values")]
pub enum Either<A, B> {
    First(A),
    Second(B),
}

pub type Maybe<T> = Either<(), T>;

impl<A, B> Either<A, B> {
    pub fn result(self) -> Result<A, B> {
        match self {
            Either::First(it) => Ok(it),
            Either::Second(it) => Err(it),
        }
    }

    pub fn option(self) -> Option<B> {
        self.result().err()
    }
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct Pair<A, B>(pub A, pub B);

#[repr(C, u8)]
#[derive(Clone, Copy, Debug)]
#[allow(dead_code, reason = "the adapter makes the values")]
pub enum Error {
    NoSuchStore,
    AccessDenied,
    Other(Bytes),
}

/// Declares functions whose result is in memory. `name[length]` is a list.
macro_rules! imports {
    ($module:literal: $(
        $link:literal $name:ident($($it:ident $([$length:ident])?: $type:ty),*) -> $ok:ty, $error:ty;
    )*) => {$(
        pub fn $name($($it: imports!(@type $type $(, $length)?)),*) -> Result<$ok, $error> {
            #[link(wasm_import_module = $module)]
            #[allow(clashing_extern_declarations, reason = "the modules differ")]
            unsafe extern "C" {
                #[link_name = $link]
                fn import($($it: imports!(@flat $type $(, $length)?), $($length: usize,)?)* result: *mut ());
            }
            let mut result = MaybeUninit::<Either<$ok, $error>>::uninit();
            $($(let $length = $it.len(); let $it = $it.as_ptr();)?)*
            // SAFETY: the call fills in the result.
            unsafe {
                import($($it, $($length,)?)* result.as_mut_ptr().cast());
                result.assume_init().result()
            }
        }
    )*};
    (@type $type:ty) => { $type };
    (@type $type:ty, $length:ident) => { &[$type] };
    (@flat $type:ty) => { $type };
    (@flat $type:ty, $length:ident) => { *const $type };
}

imports! { "wasi:keyvalue/store@0.2.0-draft":
    "[method]bucket.list-keys" list(bucket: u32, has_cursor: bool, cursor: u64)
        -> Pair<List<Bytes>, Maybe<u64>>, Error;
}
imports! { "wasi:keyvalue/atomics@0.2.0-draft":
    "increment" increment(bucket: u32, key[n]: u8, delta: u64) -> u64, Error;
}
imports! { "wasi:keyvalue/batch@0.2.0-draft":
    "get-many" get_many(bucket: u32, keys[n]: Bytes) -> List<Maybe<Pair<Bytes, Bytes>>>, Error;
}
imports! { "wasi:keyvalue/store@0.2.0-draft2":
    "open" open(identifier[n]: u8) -> u32, Error;
    "[method]bucket.get" get(bucket: u32, key[n]: u8) -> Maybe<Bytes>, Error;
    "[method]bucket.set" set(bucket: u32, key[n]: u8, value[m]: u8) -> (), Error;
    "[method]bucket.delete" delete(bucket: u32, key[n]: u8) -> (), Error;
    "[method]bucket.exists" exists(bucket: u32, key[n]: u8) -> bool, Error;
    "[method]bucket.list-keys" list2(bucket: u32, has_cursor: bool, cursor[n]: u8)
        -> Pair<List<Bytes>, Maybe<Bytes>>, Error;
}
imports! { "wasi:keyvalue/atomics@0.2.0-draft2":
    "increment" increment2(bucket: u32, key[n]: u8, delta: i64) -> i64, Error;
    "[static]cas.new" new_cas(bucket: u32, key[n]: u8) -> u32, Error;
    "[method]cas.current" current(cas: u32) -> Maybe<Bytes>, Error;
    "swap" swap(cas: u32, value[n]: u8) -> (), Either<Error, u32>;
}
imports! { "wasi:keyvalue/batch@0.2.0-draft2":
    "get-many" get_many2(bucket: u32, keys[n]: Bytes) -> List<Pair<Bytes, Maybe<Bytes>>>, Error;
    "set-many" set_many(bucket: u32, pairs[n]: Pair<Bytes, Bytes>) -> (), Error;
    "delete-many" delete_many(bucket: u32, keys[n]: Bytes) -> (), Error;
}
imports! { "wasi:config/runtime@0.2.0-draft":
    "get" setting(key[n]: u8) -> Maybe<Bytes>, Either<Bytes, Bytes>;
}
imports! { "wasi:config/store@0.2.0-draft":
    "get-all" settings() -> List<Pair<Bytes, Bytes>>, Either<Bytes, Bytes>;
}

pub fn log(level: u8, context: &str, message: &str) {
    #[link(wasm_import_module = "wasi:logging/logging")]
    unsafe extern "C" {
        safe fn log(level: u8, context: *const u8, n: usize, message: *const u8, m: usize);
    }
    log(level, context.as_ptr(), context.len(), message.as_ptr(), message.len());
}
