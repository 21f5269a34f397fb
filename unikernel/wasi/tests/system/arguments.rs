//! Bad arguments: every call answers with an error, and has no effect.

use base::limits::{WASI_PATH_MAX_BYTES, WASI_SUBSCRIPTIONS_MAX, WASI_VECTORS_MAX};
use wasi::testing::{self, MEMORY_BYTES};
use wasi::{Config, Limits, Status};

use crate::support::{
    BADF, CREATE, DATA, DIRECTORY, FAULT, INVAL, LISTENER, NAMETOOLONG, NOENT, PATH, PERM, Puppet,
    RESULT, ROOT, VECTOR, puppet_program,
};

pub const FILE: u64 = 5;
const STREAM: u64 = 6;

/// Calls that get past all checks, and the positions of their addresses.
pub const CALLS: &[(&str, &[u64], &[usize])] = &[
    ("args_get", &[DATA, DATA], &[0, 1]),
    ("args_sizes_get", &[RESULT, RESULT], &[0, 1]),
    ("clock_res_get", &[1, RESULT], &[1]),
    ("clock_time_get", &[1, 0, RESULT], &[2]),
    ("environ_get", &[DATA, DATA], &[0, 1]),
    ("environ_sizes_get", &[RESULT, RESULT], &[0, 1]),
    ("fd_advise", &[FILE, 0, 0, 0], &[]),
    ("fd_allocate", &[FILE, 0, 9], &[]),
    ("fd_close", &[FILE], &[]),
    ("fd_datasync", &[FILE], &[]),
    ("fd_fdstat_get", &[FILE, DATA], &[1]),
    ("fd_fdstat_set_flags", &[FILE, 1], &[]),
    ("fd_fdstat_set_rights", &[FILE, 0, 0], &[]),
    ("fd_filestat_get", &[FILE, DATA], &[1]),
    ("fd_filestat_set_size", &[FILE, 1], &[]),
    ("fd_filestat_set_times", &[FILE, 0, 1, 4], &[]),
    ("fd_pread", &[FILE, VECTOR, 2, 0, RESULT], &[1, 4]),
    ("fd_prestat_dir_name", &[ROOT, DATA, 1], &[1]),
    ("fd_prestat_get", &[ROOT, RESULT], &[1]),
    ("fd_pwrite", &[FILE, VECTOR, 2, 0, RESULT], &[1, 4]),
    ("fd_read", &[STREAM, VECTOR, 2, RESULT], &[1, 3]),
    ("fd_readdir", &[ROOT, DATA, 100, 0, RESULT], &[1, 4]),
    ("fd_renumber", &[FILE, STREAM], &[]),
    ("fd_seek", &[FILE, 1, 0, RESULT], &[3]),
    ("fd_sync", &[FILE], &[]),
    ("fd_tell", &[FILE, RESULT], &[1]),
    ("fd_write", &[FILE, VECTOR, 2, RESULT], &[1, 3]),
    ("path_create_directory", &[ROOT, PATH, 2], &[1]),
    ("path_filestat_get", &[ROOT, 0, PATH, 1, DATA], &[2, 4]),
    ("path_filestat_set_times", &[ROOT, 0, PATH, 1, 0, 1, 4], &[2]),
    ("path_link", &[ROOT, 0, PATH, 1, ROOT, PATH, 2], &[2, 5]),
    ("path_open", &[ROOT, 0, PATH, 2, 1, 66, 0, 0, RESULT], &[2, 8]),
    ("path_readlink", &[ROOT, PATH, 1, DATA, 9, RESULT], &[1, 3, 5]),
    ("path_remove_directory", &[ROOT, PATH + 1, 1], &[1]),
    ("path_rename", &[ROOT, PATH, 1, ROOT, PATH, 2], &[1, 4]),
    ("path_symlink", &[PATH, 1, ROOT, PATH, 2], &[0, 3]),
    ("path_unlink_file", &[ROOT, PATH, 1], &[1]),
    ("poll_oneoff", &[2 * DATA, DATA, 1, RESULT], &[0, 1, 3]),
    ("random_get", &[DATA, 40], &[0]),
    ("sock_accept", &[LISTENER, 0, RESULT], &[2]),
    ("sock_recv", &[STREAM, VECTOR, 2, 0, RESULT, RESULT + 4], &[1, 4, 5]),
    ("sock_send", &[STREAM, VECTOR, 2, 0, RESULT], &[1, 4]),
    ("sock_shutdown", &[STREAM, 3], &[]),
];

/// With a file `f`, a directory `d`, a stream with input, and another in the backlog.
pub fn prepared(program: &std::sync::Arc<wasi::Program>) -> Puppet {
    let config =
        Config { arguments: &["a"], environment: &["A=1"], listeners: 1, ..Config::default() };
    let mut puppet = Puppet::of(program.clone(), &config);
    assert_eq!(puppet.open("f", 0), Ok(FILE));
    let (stream, _) = puppet.accept(0);
    puppet.process.streams_mut().send(stream, b"input");
    puppet.process.streams_mut().connect(0).unwrap();
    puppet.poke(PATH, b"fd");
    puppet.set_vectors(9);
    puppet
}

pub fn program() -> std::sync::Arc<wasi::Program> {
    puppet_program(&[("f", Some(b"file")), ("d", None)])
}

#[track_caller]
fn assert_unchanged(mut puppet: Puppet) {
    assert_eq!(puppet.outputs(), [""; 0]);
    assert_eq!(puppet.read(FILE, 9).unwrap(), b"file");
    assert_eq!(puppet.read(STREAM, 9).unwrap(), b"input");
    assert_eq!(puppet.call("sock_accept", &[LISTENER, 0, RESULT]), Ok(7));
    assert_eq!((puppet.open("fd", 0), puppet.open("d", DIRECTORY)), (Err(NOENT), Ok(8)));
}

#[test]
fn bad_addresses_and_descriptors() {
    // The others are `memory_reset`, `proc_raise`, `proc_exit` and `sched_yield`.
    assert_eq!(CALLS.len() + 4, testing::functions().len());
    let program = program();
    for (name, arguments, addresses) in CALLS {
        let expected = (*name == "path_readlink").then_some(INVAL);
        assert_eq!(prepared(&program).call(name, arguments).err(), expected, "{name}");
        let mut puppet = prepared(&program);
        let mut call = |index: usize, value| {
            let mut arguments = arguments.to_vec();
            arguments[index] = value;
            puppet.call(name, &arguments)
        };
        for index in *addresses {
            for address in [MEMORY_BYTES, MEMORY_BYTES + 1, u32::MAX.into()] {
                assert_eq!(call(*index, address), Err(FAULT), "{name} {index}");
            }
        }
        if ["fd_", "path_", "sock_"].iter().any(|prefix| name.starts_with(prefix)) {
            for fd in [7, 256, u32::MAX.into()] {
                assert_eq!(
                    call(if *name == "path_symlink" { 2 } else { 0 }, fd),
                    Err(BADF),
                    "{name}"
                );
            }
        }
        assert_unchanged(puppet);
    }
}

#[test]
fn extreme_values_in_every_position_cost_bounded_fuel() {
    let program = program();
    for (name, arguments, _) in CALLS {
        for index in 0..arguments.len() {
            for value in [0, 1, 3, 4, 5, 6, MEMORY_BYTES - 1, 1 << 31, i64::MAX as u64, u64::MAX] {
                let mut puppet = prepared(&program);
                let mut arguments = arguments.to_vec();
                arguments[index] = value;
                testing::begin(&mut puppet.process, name, &arguments);
                let before = puppet.process.fuel_used();
                let status = puppet.process.run(1_000, puppet.now);
                assert!(
                    matches!(status, Status::Runnable | Status::Waiting),
                    "{name} {arguments:?}"
                );
                assert!(puppet.process.fuel_used() - before < 5_000, "{name} {arguments:?}");
                puppet.process.check_invariants();
            }
        }
    }
}

#[test]
fn bad_vectors() {
    let mut puppet = prepared(&program());
    for name in ["fd_read", "fd_write"] {
        let most = WASI_VECTORS_MAX as u64;
        let counts = [most, most + 1, u32::MAX.into()];
        let outcomes = counts.map(|count| puppet.call(name, &[STREAM, 2 * DATA, count, RESULT]));
        assert_eq!(outcomes, [Ok(0), Err(INVAL), Err(INVAL)]);
        for bad in [MEMORY_BYTES | 1 << 32, DATA | MEMORY_BYTES << 32, u64::MAX] {
            puppet.poke_words(VECTOR, &[DATA | 2 << 32, bad]);
            assert_eq!(puppet.call(name, &[STREAM, VECTOR, 2, RESULT]), Err(FAULT));
        }
    }
    assert_unchanged(puppet);
}

#[test]
fn bad_subscriptions() {
    let mut puppet = Puppet::new(Limits::default());
    let most = WASI_SUBSCRIPTIONS_MAX as u64;
    let counts = [0, most, most + 1, u32::MAX.into()];
    let outcomes = counts.map(|count| puppet.call("poll_oneoff", &[DATA, 2 * DATA, count, RESULT]));
    assert_eq!(outcomes, [Err(INVAL), Ok(most), Err(INVAL), Err(INVAL)]);
    assert_eq!(puppet.poll(&[[3, 0, 0, 0]]), Err(INVAL));
    assert_eq!(puppet.poll(&[[0, 9, 0, 0], [0, 1, u64::MAX, 0], [1, 99, 0, 0]]), Ok(2));
    assert_eq!(
        [puppet.event(0), puppet.event(1)],
        [[0, INVAL.into(), 0, 0], [2, BADF.into(), 0, 0]]
    );
}

#[test]
fn a_path_cannot_leave_its_directory() {
    let mut puppet = prepared(&program());
    for path in ["..", "../f", "d/../../f", "/f", "./..", "kv/../..", "net/./../../f"] {
        assert_eq!(puppet.open(path, 0), Err(PERM), "{path}");
    }
    for path in ["d/../f", ".//f", "kv/../f", "net/../d/./../f"] {
        assert_eq!(puppet.contents(path).unwrap(), b"file");
    }
    assert_eq!([puppet.open("", 0), puppet.open("f\0", 0)], [Err(NOENT), Err(INVAL)]);
    let directory = puppet.open("d", DIRECTORY).unwrap();
    puppet.poke(PATH, b"../f");
    assert_eq!(puppet.call("path_unlink_file", &[directory, PATH, 4]), Err(PERM));
    for (length, fits) in
        [(WASI_PATH_MAX_BYTES, true), (WASI_PATH_MAX_BYTES + 1, false), (50_000, false)]
    {
        let outcome = puppet.open(&format!(".{}f", "/".repeat(length - 2)), 0);
        assert_eq!(outcome.err(), (!fits).then_some(NAMETOOLONG));
    }
    let outcomes = [255, 256, 2_000].map(|length| puppet.open(&"n".repeat(length), CREATE).err());
    assert_eq!(outcomes, [None, Some(NAMETOOLONG), Some(NAMETOOLONG)]);
}
