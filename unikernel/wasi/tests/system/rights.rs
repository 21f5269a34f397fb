//! Rights that a program gives up. Wasmtime has no such call, so the specification is the guide.

use crate::arguments::{CALLS, FILE, prepared, program};
use crate::support::{
    BADF, CREATE, DATA, DIRECTORY, INVAL, LISTENER, NOTCAPABLE, PATH, Puppet, RESULT, ROOT,
    TRUNCATE,
};

/// The bits that each of `CALLS` needs.
const NEEDS: &[(&str, &[u8])] = &[
    ("fd_advise", &[7]),
    ("fd_allocate", &[6, 8]),
    ("fd_datasync", &[0]),
    ("fd_fdstat_set_flags", &[3]),
    ("fd_filestat_get", &[21]),
    ("fd_filestat_set_size", &[6, 22]),
    ("fd_filestat_set_times", &[23]),
    ("fd_pread", &[1, 2]),
    ("fd_pwrite", &[2, 6]),
    ("fd_read", &[1]),
    ("fd_readdir", &[14]),
    ("fd_seek", &[2]),
    ("fd_sync", &[4]),
    ("fd_write", &[6]),
    ("path_create_directory", &[9]),
    ("path_filestat_get", &[18]),
    ("path_filestat_set_times", &[20]),
    ("path_link", &[11, 12]),
    ("path_open", &[10, 13]),
    ("path_readlink", &[15]),
    ("path_remove_directory", &[25]),
    ("path_rename", &[16, 17]),
    ("path_symlink", &[24]),
    ("path_unlink_file", &[26]),
    ("sock_accept", &[29]),
    ("sock_recv", &[1]),
    ("sock_send", &[6]),
    ("sock_shutdown", &[28]),
];

fn rights_of(puppet: &mut Puppet, fd: u64) -> [u64; 2] {
    puppet.call("fd_fdstat_get", &[fd, DATA]).unwrap();
    [puppet.word(DATA + 8), puppet.word(DATA + 16)]
}

fn give_up(puppet: &mut Puppet, fd: u64, own: u64, inheritable: u64) {
    let before = rights_of(puppet, fd);
    let after = [before[0] & !own, before[1] & !inheritable];
    puppet.call("fd_fdstat_set_rights", &[fd, after[0], after[1]]).unwrap();
    assert_eq!(puppet.call("fd_fdstat_set_rights", &[fd, before[0], before[1]]), Err(NOTCAPABLE));
    assert_eq!(rights_of(puppet, fd), after);
}

#[test]
fn each_call_needs_its_rights_and_no_others() {
    let program = program();
    for (name, bits) in NEEDS {
        let arguments = CALLS.iter().find(|call| call.0 == *name).unwrap().1;
        let without = |rights| {
            let mut puppet = prepared(&program);
            give_up(
                &mut puppet,
                if name.starts_with("path") { ROOT } else { arguments[0] },
                rights,
                0,
            );
            puppet.call(name, arguments).err()
        };
        for bit in *bits {
            let errno = if matches!(bit, 1 | 6) { BADF } else { NOTCAPABLE };
            assert_eq!(without(1 << bit), Some(errno), "{name} {bit}");
        }
        let others = !bits.iter().map(|bit| 1 << bit).sum::<u64>();
        assert_eq!(without(others), (*name == "path_readlink").then_some(INVAL), "{name}");
    }
}

#[test]
fn telling_polling_and_truncating() {
    let mut puppet = Puppet { moves: true, ..prepared(&program()) };
    for (right, outcome) in [(1 << 2, Ok(0)), (1 << 5 | 1 << 27, Err(NOTCAPABLE))] {
        give_up(&mut puppet, FILE, right, 0);
        assert_eq!(puppet.call("fd_tell", &[FILE, RESULT]), outcome);
    }
    assert_eq!((puppet.poll(&[[1, FILE, 0, 0]]), puppet.event(0)[1]), (Ok(1), NOTCAPABLE.into()));
    // It is a right of the directory, not of the file.
    assert_eq!(rights_of(&mut puppet, ROOT)[0] & 1 << 22, 0);
    give_up(&mut puppet, ROOT, 0, 1 << 22);
    puppet.call("path_open", &[ROOT, 0, PATH, 1, TRUNCATE, 0, 0, 0, RESULT]).unwrap();
    assert_eq!(puppet.contents("f").unwrap(), b"");
    give_up(&mut puppet, ROOT, 1 << 19, 0);
    assert_eq!(puppet.open("f", TRUNCATE), Err(NOTCAPABLE));
}

#[test]
fn what_is_not_inherited_does_not_come_back() {
    let mut puppet = Puppet { moves: true, ..prepared(&program()) };
    give_up(&mut puppet, ROOT, 0, 1 << 6 | 1 << 9);
    assert_eq!(puppet.open("new", CREATE), Err(NOTCAPABLE));
    let inner = puppet.open("d", DIRECTORY).unwrap();
    assert_eq!(puppet.call("path_create_directory", &[inner, PATH, 1]), Err(NOTCAPABLE));
    assert_eq!(rights_of(&mut puppet, inner)[1], rights_of(&mut puppet, ROOT)[1]);
    give_up(&mut puppet, LISTENER, 0, 1 << 6);
    let (_, fd) = puppet.accept(0);
    assert_eq!(puppet.write(fd, b"x"), Err(BADF));
}
