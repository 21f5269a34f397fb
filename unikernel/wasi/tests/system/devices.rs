//! `/tmp` and `/dev`.

use std::collections::BTreeSet;

use wasi::Limits;

use crate::files::{list, with_files};
use crate::support::{CREATE, Puppet, RESULT, TRUNCATE, VECTOR, log_from, pattern};

#[test]
fn devices_behave_as_on_linux_and_take_no_room() {
    let mut puppet = Puppet::moving(Limits { inodes: 0, file_bytes: 0, ..Limits::default() });
    let [null, zero, random, input, output, errors] =
        ["null", "zero", "urandom", "stdin", "stdout", "stderr"]
            .map(|name| puppet.open(&format!("dev/{name}"), CREATE | TRUNCATE).unwrap());
    assert_eq!(puppet.write(null, &pattern(20_000)), Ok(20_000));
    assert_eq!([null, input].map(|fd| puppet.read(fd, 9).unwrap()), [b""; 2]);
    puppet.seek(zero, i64::MAX as u64);
    assert_eq!(puppet.read(zero, 20_000).unwrap(), [0; 20_000]);
    assert_eq!(puppet.read(random, 105).unwrap().windows(6).collect::<BTreeSet<_>>().len(), 100);
    for name in ["fd_pread", "fd_pwrite"] {
        assert_eq!(puppet.call(name, &[zero, VECTOR, 2, u64::MAX, RESULT]), Ok(105));
    }
    assert_eq!([puppet.write(output, b"a"), puppet.write(errors, b"b")], [Ok(1); 2]);
    assert_eq!(log_from(&puppet.process, 0).1, b"ab");
    assert_eq!(puppet.stat("dev/null").unwrap()[1..4], [2, 1, 0]);
}

#[test]
fn they_are_added_to_what_the_image_has() {
    let files = [("tmp/own", Some(&b""[..])), ("dev/own", None), ("dev/zero", Some(b"0"))];
    for (files, in_tmp, own) in [(&[][..], "new", ""), (&files, "new own", "own ")] {
        let mut puppet = with_files(files, Limits::default());
        puppet.open("tmp/new", CREATE).unwrap();
        let devices = format!("null {own}random stderr stdin stdout urandom zero");
        let listings = [".", "tmp", "dev"].map(|path| list(&mut puppet, path).join(" "));
        assert_eq!(listings, ["dev kv net tmp", in_tmp, &devices]);
    }
    for path in ["tmp", "dev", "dev/null"] {
        let mut puppet = with_files(&[(path, Some(b"own"))], Limits::default());
        assert_eq!(puppet.contents(path).unwrap(), b"own");
    }
}
