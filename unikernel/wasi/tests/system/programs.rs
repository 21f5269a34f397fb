//! Modules and configurations that are rejected, and how a process starts and ends.

use std::sync::Arc;

use base::limits::{
    WASI_DESCRIPTORS_MAX, WASI_FILES_MAX_BYTES, WASI_IMAGE_FILES_MAX, WASI_INODES_MAX,
    WASI_LISTENERS_MAX, WASI_LOG_MAX_BYTES, WASI_STREAM_BUFFER_MAX_BYTES, WASI_STREAMS_MAX,
    WASI_STRINGS_MAX_BYTES,
};
use wasi::{
    Config, ImageError, Limits, Process, Program, ProgramError, Rate, StartError, Status, testing,
};
use wasm::{Module, Trap};

use crate::support::{
    AGAIN, BLOCKED, DATA, LISTENER, NOSYS, PATH, Puppet, RESULT, ROOT, START, puppet_program,
};

const EXPORTS: &[u8] = b"\x02\x06memory\x02\0\x06_start\0\x01";
const YIELD: &[u8] = b"\x01\x16wasi_snapshot_preview1\x0bsched_yield\0\x01";

/// A module with one import. Type 0 has no result, and type 1 an `i32`.
fn module(import: &[u8], exports: &[u8], instruction: u8) -> Vec<u8> {
    let types = b"\x02\x60\0\0\x60\0\x01\x7f";
    let code = [1, 3, 0, instruction, 0x0b];
    testing::binary(&[
        (1, types),
        (2, import),
        (3, b"\x01\0"),
        (5, b"\x01\0\x01"),
        (7, exports),
        (10, &code),
    ])
}

fn check(binary: &[u8]) -> Result<(), ProgramError> {
    Program::new(Arc::new(Module::translate(binary, &wasm::Limits::default()).unwrap())).map(drop)
}

#[test]
fn a_module_that_cannot_run_is_rejected_with_the_reason() {
    let error = |import: &[u8], exports: &[u8]| check(&module(import, exports, 1)).unwrap_err();
    assert_eq!(error(YIELD, b"\x01\x06memory\x02\0"), ProgramError::NoStart);
    assert_eq!(error(YIELD, b"\x02\x06memory\x02\0\x06_start\0\0"), ProgramError::NoStart);
    assert_eq!(error(YIELD, b"\x01\x06_start\0\x01"), ProgramError::NoMemory);
    assert_eq!(error(YIELD, b"\x02\x06memory\0\0\x06_start\0\x01"), ProgramError::NoMemory);
    let message = |import| error(import, b"\0").to_string();
    assert!(message(b"\x01\x03env\x0bsched_yield\0\x01").contains("'sched_yield' from 'env'"));
    assert!(message(b"\x01\x16wasi_snapshot_preview1\x02\x1bx\0\x01").contains("'\\u{1b}x' from"));
    for kind in [&b"\0\0"[..], b"\x03\x7f\0"] {
        let import = [&YIELD[..YIELD.len() - 2], kind].concat();
        assert_eq!(error(&import, b"\0"), ProgramError::WrongSignature("sched_yield"));
    }
}

#[test]
fn a_process_ends_by_returning_exiting_or_trapping() {
    let run = |instruction| {
        let program = testing::program(&module(YIELD, EXPORTS, instruction));
        let mut process = Process::new(program, &Config::default(), [0; 32], START).unwrap();
        let status = process.run(u64::MAX, START);
        assert_eq!((process.run(1, START), process.poll_timeout()), (status, None));
        (status, process.stack_trace().next().and_then(|frame| frame.name.map(String::from)))
    };
    assert_eq!(run(1).0, Status::Exited(0));
    assert_eq!(run(0), (Status::Trapped(Trap::Unreachable), Some("_start".into())));
    let mut puppet = Puppet::moving(Limits::default());
    puppet.call("proc_exit", &[u32::MAX.into()]).unwrap_err();
    assert_eq!(puppet.process.status(), Status::Exited(u32::MAX));
}

#[test]
fn arguments_environment_and_preopened_descriptors() {
    let arguments = &["name", "", "b c"][..];
    let environment = &["A=1"][..];
    let config = Config { arguments, environment, listeners: 1, ..Config::default() };
    let mut puppet = Puppet { moves: true, ..Puppet::of(puppet_program(&[]), &config) };
    assert_eq!(puppet.call("args_sizes_get", &[RESULT, RESULT + 4]), Ok(3 | 10 << 32));
    assert_eq!(puppet.call("args_get", &[RESULT, DATA]), Ok(DATA | (DATA + 5) << 32));
    assert_eq!(puppet.peek(DATA, 10), b"name\0\0b c\0");
    assert_eq!(puppet.call("environ_sizes_get", &[RESULT, RESULT + 4]), Ok(1 | 4 << 32));
    assert_eq!(puppet.call("environ_get", &[RESULT, DATA]), Ok(DATA));
    assert_eq!(puppet.peek(DATA, 4), b"A=1\0");
    let tags = [3, 4, 5].map(|fd| puppet.call("fd_prestat_get", &[fd, RESULT]));
    assert_eq!(tags, [Ok(1), Ok(1 << 32), Err(crate::support::BADF)]);
    puppet.call("fd_prestat_dir_name", &[ROOT, PATH, 1]).unwrap();
    assert_eq!(puppet.peek(PATH, 1), b"/");
}

#[test]
fn unsupported_functions_are_counted() {
    let mut puppet = Puppet::moving(Limits::default());
    assert_eq!([2, 15].map(|signal| puppet.call("proc_raise", &[signal])), [Err(NOSYS); 2]);
    assert_eq!(puppet.process.usage().unsupported_calls, 2);
}

#[test]
fn settings_are_checked() {
    let program = puppet_program(&[]);
    let start = |config: &Config<'_>| Process::new(program.clone(), config, [0; 32], START).err();
    type Field = for<'a> fn(&'a mut Config<'_>) -> &'a mut usize;
    let fields: [(Field, usize); 7] = [
        (|it| &mut it.listeners, WASI_LISTENERS_MAX),
        (|it| &mut it.limits.descriptors, WASI_DESCRIPTORS_MAX),
        (|it| &mut it.limits.streams, WASI_STREAMS_MAX),
        (|it| &mut it.limits.stream_buffer_bytes, WASI_STREAM_BUFFER_MAX_BYTES),
        (|it| &mut it.limits.file_bytes, WASI_FILES_MAX_BYTES),
        (|it| &mut it.limits.inodes, WASI_INODES_MAX),
        (|it| &mut it.limits.log_bytes, WASI_LOG_MAX_BYTES),
    ];
    for (field, limit) in fields {
        for value in [limit, limit + 1, usize::MAX] {
            let mut config = Config::default();
            *field(&mut config) = value;
            assert_eq!(matches!(start(&config), Some(StartError::OutOfRange(_))), value > limit);
        }
    }
    for length in [WASI_STRINGS_MAX_BYTES, WASI_STRINGS_MAX_BYTES + 1, 1 << 20] {
        let strings = [&format!("a={}", "x".repeat(length - 3))[..]];
        let fits = length == WASI_STRINGS_MAX_BYTES;
        assert_eq!(start(&Config { arguments: &strings, ..Config::default() }).is_none(), fits);
        assert_eq!(start(&Config { environment: &strings, ..Config::default() }).is_none(), fits);
    }
    for variable in ["A", "=1", "A=\0"] {
        let config = Config { environment: &[variable], ..Config::default() };
        assert_eq!(start(&config), Some(StartError::InvalidString));
    }
    let cpu = Some(Rate { per_second: 0, burst: 1 });
    for limits in
        [Limits { cpu, ..Limits::default() }, Limits { descriptors: 3, ..Limits::default() }]
    {
        assert!(matches!(
            start(&Config { limits, ..Config::default() }),
            Some(StartError::OutOfRange(_))
        ));
    }
}

#[test]
fn the_encoder_rejects_invalid_files() {
    let append = |paths: &[&str]| {
        let files: Vec<_> = paths.iter().map(|path| (*path, Some(&b"x"[..]))).collect();
        let mut binary = module(YIELD, EXPORTS, 1);
        wasi::append_files(&mut binary, &files).map(|()| check(&binary).unwrap())
    };
    for path in ["", "/a", "a/", "a//b", "../a", "a/.", "kv/a", "net", "a\0", &"n".repeat(256)] {
        assert_eq!(append(&[path]), Err(ImageError::InvalidName), "{path}");
    }
    assert_eq!(append(&["a/kv", "a.b", "a/b/c", &"n".repeat(255)]), Ok(()));
    assert_eq!([append(&["a", "a"]), append(&["a/b", "a"])], [Err(ImageError::Repeated); 2]);
    let names: Vec<_> = (0..2 * WASI_IMAGE_FILES_MAX).map(|number| number.to_string()).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let outcomes = [WASI_IMAGE_FILES_MAX, WASI_IMAGE_FILES_MAX + 1, names.len()]
        .map(|count| append(&names[..count]));
    assert_eq!(outcomes, [Ok(()), Err(ImageError::TooLarge), Err(ImageError::TooLarge)]);
    let huge = [("a", Some(&vec![0; base::limits::WASM_MODULE_MAX_BYTES][..]))];
    assert_eq!(wasi::append_files(&mut Vec::new(), &huge), Err(ImageError::TooLarge));
}

#[test]
fn a_malformed_section_of_files_is_rejected() {
    let entry = |parent: u8, is_directory: u8, name: u8| {
        vec![parent, 0, 0, 0, is_directory, 1, 0, 0, 0, name, 0, 0, 0, 0]
    };
    let error = |entries: &[Vec<u8>]| {
        let section =
            testing::binary(&[(0, &[b"\x0dcoterie.files", &entries.concat()[..]].concat())]);
        check(&[&module(YIELD, EXPORTS, 1), &section[8..]].concat()).err()
    };
    assert_eq!(error(&[entry(0, 1, b'a'), entry(1, 0, b'a')]), None);
    assert_eq!(error(&[entry(0, 0, b'/')]), Some(ProgramError::Files(ImageError::InvalidName)));
    for entries in [
        vec![entry(0, 0, b'a')[..13].to_vec()],
        vec![entry(0, 2, b'a')],
        vec![entry(1, 1, b'a')],
        vec![entry(0, 0, b'a'), entry(1, 0, b'a')],
        vec![entry(0, 0, b'a'), entry(0, 0, b'a')],
        vec![entry(0, 0, b'b'), entry(0, 0, b'a')],
    ] {
        assert_eq!(error(&entries), Some(ProgramError::Files(ImageError::Malformed)));
    }
}

#[test]
fn a_module_for_another_host_is_told_how_to_build_it() {
    for (from, name, remedy) in [
        ("gojs", "runtime.wasmExit", "GOOS=wasip1"),
        ("env", "emscripten_resize_heap", "STANDALONE_WASM"),
        ("wbg", "__wbindgen_throw", "without wasm-bindgen"),
        ("env", "abort", "wasi-shim"),
        ("wasi", "thread-spawn", "without threads"),
        ("wasi_snapshot_preview1", "sock_open", "/net/NAME"),
        ("wasi_unstable", "fd_write", "wasm32-wasip1"),
    ] {
        let import = [
            &[1, from.len() as u8],
            from.as_bytes(),
            &[name.len() as u8],
            name.as_bytes(),
            &[0, 0],
        ];
        let message = check(&module(&import.concat(), EXPORTS, 1)).unwrap_err().to_string();
        assert!(message.contains(remedy), "{message}");
    }
}

#[test]
fn go_finds_a_running_clock_and_a_listener_that_does_not_block() {
    for (non_blocking, errno) in [(0..3, AGAIN), (0..2, BLOCKED)] {
        let mut puppet = Puppet::new(Limits::default());
        assert_eq!(puppet.call("clock_time_get", &[1, 0, RESULT]), Ok(1));
        for fd in non_blocking {
            puppet.call("fd_fdstat_set_flags", &[fd, 4]).unwrap();
        }
        puppet.call("fd_prestat_get", &[LISTENER, RESULT]).unwrap();
        assert_eq!(puppet.call("sock_accept", &[LISTENER, 0, RESULT]), Err(errno));
    }
}

#[test]
fn zig_can_take_the_listener_for_its_working_directory() {
    let mut puppet = Puppet::new(Limits::default());
    assert_eq!(puppet.call("fd_prestat_dir_name", &[LISTENER, u32::MAX.into(), 0]), Ok(0));
    puppet.poke(PATH, b"f");
    let fd = puppet.call("path_open", &[LISTENER, 0, PATH, 1, 1, 64, 0, 0, RESULT]).unwrap();
    puppet.write(fd, b"x").unwrap();
    assert_eq!(puppet.contents("f").unwrap(), b"x");
}
