//! All functions of WASI preview 1, and one of our own.

use wasm::{FuncType, ValType};

use super::{Arguments, Context, Halt, Outcome};
use super::{descriptors, directories, environment, metadata, names, paths, poll, transfer};
use crate::errno::Errno;
use crate::program::INTERFACE;
use crate::rights::{self, Rights};

pub(crate) struct Function {
    pub(crate) module: &'static str,
    pub(crate) name: &'static str,
    /// A letter for each parameter: `i` and `I` are integers of 32 and 64 bits. A digit is the address of a
    /// result with that many bytes; the first one receives the value that the body returns.
    pub(crate) parameters: &'static [u8],
    /// What the descriptor in the first argument needs in any case, apart from reading and writing.
    pub(super) rights: Rights,
    pub(super) body: fn(&mut Context<'_>, Arguments) -> Outcome<u64>,
}

const fn function(
    name: &'static str,
    parameters: &'static str,
    body: fn(&mut Context<'_>, Arguments) -> Outcome<u64>,
) -> Function {
    Function { module: INTERFACE, name, parameters: parameters.as_bytes(), rights: 0, body }
}

pub(crate) static FUNCTIONS: [Function; 47] = [
    function("args_get", "ii", environment::args_get),
    function("args_sizes_get", "44", environment::args_sizes_get),
    function("clock_res_get", "i8", environment::clock_res_get),
    function("clock_time_get", "iI8", environment::clock_time_get),
    function("environ_get", "ii", environment::environ_get),
    function("environ_sizes_get", "44", environment::environ_sizes_get),
    function("fd_advise", "iIIi", descriptors::fd_advise).needs(rights::ADVISE),
    function("fd_allocate", "iII", metadata::fd_allocate).needs(rights::ALLOCATE),
    function("fd_close", "i", descriptors::fd_close),
    function("fd_datasync", "i", descriptors::fd_sync).needs(rights::DATASYNC),
    function("fd_fdstat_get", "ii", descriptors::fd_fdstat_get),
    function("fd_fdstat_set_flags", "ii", descriptors::fd_fdstat_set_flags)
        .needs(rights::SET_FLAGS),
    function("fd_fdstat_set_rights", "iII", descriptors::fd_fdstat_set_rights),
    function("fd_filestat_get", "ii", metadata::fd_filestat_get).needs(rights::STAT),
    function("fd_filestat_set_size", "iI", metadata::fd_filestat_set_size).needs(rights::SET_SIZE),
    function("fd_filestat_set_times", "iIIi", metadata::fd_filestat_set_times)
        .needs(rights::SET_TIMES),
    function("fd_pread", "iiiI4", transfer::fd_pread).needs(rights::SEEK),
    function("fd_prestat_dir_name", "iii", descriptors::fd_prestat_dir_name),
    function("fd_prestat_get", "i8", descriptors::fd_prestat_get),
    function("fd_pwrite", "iiiI4", transfer::fd_pwrite).needs(rights::SEEK),
    function("fd_read", "iii4", transfer::fd_read),
    function("fd_readdir", "iiiI4", directories::fd_readdir).needs(rights::READDIR),
    function("fd_renumber", "ii", descriptors::fd_renumber),
    function("fd_seek", "iIi8", descriptors::fd_seek),
    function("fd_sync", "i", descriptors::fd_sync).needs(rights::SYNC),
    function("fd_tell", "i8", descriptors::fd_tell),
    function("fd_write", "iii4", transfer::fd_write),
    function("path_create_directory", "iii", names::path_create_directory)
        .needs(rights::CREATE_DIRECTORY),
    function("path_filestat_get", "iiiii", metadata::path_filestat_get).needs(rights::PATH_STAT),
    function("path_filestat_set_times", "iiiiIIi", metadata::path_filestat_set_times)
        .needs(rights::PATH_SET_TIMES),
    function("path_link", "iiiiiii", names::path_link).needs(rights::LINK_SOURCE),
    function("path_open", "iiiiiIIi4", paths::path_open).needs(rights::OPEN),
    function("path_readlink", "iiiii4", names::path_readlink).needs(rights::READLINK),
    function("path_remove_directory", "iii", names::path_remove_directory)
        .needs(rights::REMOVE_DIRECTORY),
    function("path_rename", "iiiiii", names::path_rename).needs(rights::RENAME_SOURCE),
    function("path_symlink", "iiiii", names::path_symlink),
    function("path_unlink_file", "iii", names::path_unlink_file).needs(rights::UNLINK),
    function("poll_oneoff", "iii4", poll::poll_oneoff),
    function("proc_exit", "i", |_, [code, ..]| Err(Halt::Exit(code as u32))),
    function("proc_raise", "i", unsupported),
    function("random_get", "ii", environment::random_get),
    function("sched_yield", "", |_, _| Ok(0)),
    function("sock_accept", "ii4", descriptors::sock_accept).needs(rights::ACCEPT),
    function("sock_recv", "iiii42", transfer::sock_recv),
    function("sock_send", "iiii4", transfer::sock_send),
    function("sock_shutdown", "ii", descriptors::sock_shutdown).needs(rights::SHUTDOWN),
    Function { module: "coterie", ..function("memory_reset", "i", environment::memory_reset) },
];

fn unsupported(context: &mut Context<'_>, _: Arguments) -> Outcome<u64> {
    context.system.meter.unsupported_calls += 1;
    Err(Errno::NoSys.into())
}

impl Function {
    const fn needs(self, rights: Rights) -> Function {
        Function { rights, ..self }
    }

    /// All but one return an error number.
    pub(crate) fn returns(&self) -> bool {
        self.name != "proc_exit"
    }

    pub(crate) fn has_type(&self, ty: FuncType<'_>) -> bool {
        let type_of = |letter: &u8| if *letter == b'I' { ValType::I64 } else { ValType::I32 };
        let results = &[ValType::I32][..usize::from(self.returns())];
        ty.results == results && self.parameters.iter().map(type_of).eq(ty.params.iter().copied())
    }
}
