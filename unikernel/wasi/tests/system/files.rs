//! The file system: the image's files, changes to them, and limits.

use base::Prng;
use base::limits::WASI_FILE_MAX_BYTES;
use wasi::{Config, Limits};

use crate::support::{
    APPEND, BUSY, CREATE, DATA, DIRECTORY, EXCLUSIVE, EXIST, FBIG, INVAL, MFILE, NOENT, NOSPC,
    NOTEMPTY, NOTSUP, PATH, Puppet, RESULT, ROOT, TRUNCATE, XDEV, pattern, puppet_program,
};

pub fn with_files(files: &[(&str, Option<&[u8]>)], limits: Limits) -> Puppet {
    let config = Config { listeners: 1, limits, ..Config::default() };
    Puppet { moves: true, ..Puppet::of(puppet_program(files), &config) }
}

pub fn list(puppet: &mut Puppet, path: &str) -> Vec<String> {
    let fd = puppet.open(path, DIRECTORY).unwrap();
    let length = puppet.call("fd_readdir", &[fd, DATA, 4_000, 2, RESULT]).unwrap();
    puppet.close(fd).unwrap();
    let mut names: Vec<_> = puppet.entries(length).into_iter().map(|(_, name)| name).collect();
    names.sort();
    names
}

#[test]
fn files_of_the_image_are_shared_until_a_block_is_written() {
    let mut contents = pattern(50_000);
    let program = puppet_program(&[("etc/big", Some(&contents))]);
    let config = Config { listeners: 1, ..Config::default() };
    let [mut first, mut second] = [(); 2].map(|()| Puppet::of(program.clone(), &config));
    let fd = first.open("etc/big", 0).unwrap();
    first.seek(fd, 9_000);
    assert_eq!(first.write(fd, b"new"), Ok(3));
    assert_eq!(second.contents("etc/big").unwrap(), contents);
    contents[9_000..9_003].copy_from_slice(b"new");
    assert_eq!(first.contents("etc/big").unwrap(), contents);
    assert_eq!([&first, &second].map(|it| it.process.usage().file_bytes), [4_096, 0]);
}

#[test]
fn random_writes_and_truncations_agree_with_a_vector() {
    for seed in 0..20 {
        let mut prng = Prng::new(seed);
        let mut model = pattern(20_000);
        let mut puppet = with_files(&[("f", Some(&model))], Limits::default());
        let fd = puppet.open("f", 0).unwrap();
        for round in 0..20 {
            puppet.moves = round == 10;
            let offset =
                (prng.below(8) * 4_096 + [0, 1, 2_000, 4_095][prng.below(4) as usize]) as usize;
            if prng.chance(1, 2) {
                puppet.call("fd_filestat_set_size", &[fd, offset as u64]).unwrap();
                model.resize(offset, 0);
            } else {
                let bytes = vec![round + 1; [1, 4_096, 17_000][prng.below(3) as usize]];
                puppet.seek(fd, offset as u64);
                assert_eq!(puppet.write(fd, &bytes), Ok(bytes.len() as u64));
                model.resize(model.len().max(offset + bytes.len()), 0);
                model[offset..][..bytes.len()].copy_from_slice(&bytes);
            }
            assert!(puppet.contents("f").unwrap() == model, "seed {seed}, round {round}");
        }
    }
}

#[test]
fn renaming_and_removing_hide_the_entries_of_the_image() {
    let files = [("a/one", Some(&b"1"[..])), ("a/two", Some(b"2")), ("b", None)];
    let mut puppet = with_files(&files, Limits::default());
    assert_eq!(puppet.at("path_remove_directory", "a"), Err(NOTEMPTY));
    assert_eq!(puppet.rename("b", "a"), Err(NOTEMPTY));
    assert_eq!(puppet.rename("a", "a/inside"), Err(INVAL));
    for (old, new) in [("a", "kv/one"), ("kv/one", "c"), ("kv/one", "kv/two"), ("a/one", "net/one")]
    {
        assert_eq!(puppet.rename(old, new), Err(XDEV));
    }
    assert_eq!([puppet.rename("kv", "c"), puppet.rename("b", "net")], [Err(BUSY); 2]);
    assert_eq!(puppet.at("path_remove_directory", "kv"), Err(BUSY));
    puppet.rename("a", "b").unwrap();
    puppet.rename("b/one", "b/two").unwrap();
    puppet.rename("b/two", "b/two").unwrap();
    assert_eq!(
        (list(&mut puppet, ".").join(" "), list(&mut puppet, "b").join(" ")),
        ("b dev kv net tmp".into(), "two".into())
    );
    assert_eq!(
        (puppet.contents("b/two"), puppet.contents("a/two")),
        (Ok(b"1".to_vec()), Err(NOENT))
    );
    puppet.at("path_unlink_file", "b/two").unwrap();
    let fd = puppet.open("b/two", CREATE | EXCLUSIVE).unwrap();
    assert_eq!(
        (puppet.read(fd, 9), puppet.open("b/two", CREATE | EXCLUSIVE)),
        (Ok(vec![]), Err(EXIST))
    );
}

#[test]
fn a_removed_file_lasts_until_it_is_closed() {
    let mut puppet = Puppet::moving(Limits::default());
    let (writer, reader) =
        (puppet.open("f", CREATE | APPEND).unwrap(), puppet.open("f", 0).unwrap());
    puppet.write(writer, b"one").unwrap();
    puppet.at("path_unlink_file", "f").unwrap();
    puppet.seek(writer, 0);
    puppet.write(writer, b"two").unwrap();
    puppet.call("fd_renumber", &[reader, writer]).unwrap();
    assert_eq!(
        (puppet.read(writer, 9).unwrap(), puppet.process.usage().file_bytes),
        (b"onetwo".to_vec(), 4_096)
    );
    puppet.close(writer).unwrap();
    assert_eq!(puppet.process.usage().file_bytes, 0);

    puppet.at("path_create_directory", "d").unwrap();
    let directory = puppet.open("d", DIRECTORY).unwrap();
    puppet.at("path_remove_directory", "d").unwrap();
    assert_eq!(puppet.call("path_create_directory", &[directory, PATH, 1]), Err(NOENT));
}

#[test]
fn a_listing_in_pieces_survives_removals() {
    let mut puppet =
        with_files(&[("d/a", Some(b"")), ("d/c", Some(b"")), ("e/x", None)], Limits::default());
    puppet.open("d/b", CREATE).unwrap();
    let fd = puppet.open("d", DIRECTORY).unwrap();
    let mut cookie = 0;
    let mut names = Vec::new();
    loop {
        let length = puppet.call("fd_readdir", &[fd, DATA, 40, cookie, RESULT]).unwrap();
        let Some((next, name)) = puppet.entries(length).pop() else { break };
        _ = puppet.at("path_unlink_file", &format!("d/{name}"));
        names.push(name);
        cookie = next;
    }
    assert_eq!(names, [".", "..", "a", "c", "b"]);
    puppet.at("path_remove_directory", "d").unwrap();
}

#[test]
fn the_limit_on_bytes() {
    for length in [40_960, 40_961, 400_000] {
        let mut puppet = Puppet::new(Limits { file_bytes: 40_960, ..Limits::default() });
        let fd = puppet.open("f", CREATE).unwrap();
        assert_eq!(puppet.write(fd, &pattern(length)), Ok(40_960));
        assert_eq!(puppet.write(fd, b"x"), Err(NOSPC));
        assert_eq!(puppet.contents("f").unwrap(), pattern(40_960));
        puppet.open("f", TRUNCATE).unwrap();
        puppet.seek(fd, WASI_FILE_MAX_BYTES - 1);
        assert_eq!([puppet.write(fd, b"x"), puppet.write(fd, b"x")], [Ok(1), Err(FBIG)]);
        assert_eq!(puppet.call("fd_filestat_set_size", &[fd, u64::MAX]), Err(FBIG));
        assert_eq!(puppet.process.usage().file_bytes, 4_096);
    }
}

#[test]
fn the_limits_on_inodes_and_descriptors() {
    let limits = Limits { inodes: 2, descriptors: 7, ..Limits::default() };
    let mut puppet = with_files(&[("shared", Some(b"s"))], limits);
    puppet.at("path_create_directory", "d").unwrap();
    assert_eq!([puppet.open("f", CREATE), puppet.open("g", CREATE)], [Ok(5), Err(NOSPC)]);
    assert_eq!([puppet.open("shared", TRUNCATE), puppet.rename("f", "shared")], [Err(NOSPC); 2]);
    assert_eq!((puppet.contents("shared"), puppet.open("f", 0)), (Ok(b"s".to_vec()), Ok(6)));
    puppet.at("path_remove_directory", "d").unwrap();
    assert_eq!(puppet.open("g", CREATE), Err(MFILE));
    puppet.close(5).unwrap();
    assert_eq!(puppet.open("g", CREATE | EXCLUSIVE), Ok(5));
}

#[test]
fn allocating_takes_all_blocks_or_none() {
    let mut puppet =
        with_files(&[("f", Some(b"kept"))], Limits { file_bytes: 12_288, ..Limits::default() });
    let [fd, other, key] = [("f", 0), ("g", CREATE), ("kv/k", CREATE | TRUNCATE)]
        .map(|(path, flags)| puppet.open(path, flags).unwrap());
    for (offset, length, outcome, size) in [
        (0, 0, Err(INVAL), 4),
        (u64::MAX, 1, Err(INVAL), 4),
        (WASI_FILE_MAX_BYTES, 1, Err(FBIG), 4),
        (0, 1 << 30, Err(NOSPC), 4),
        (1, 12_288, Err(NOSPC), 4),
        (90, 20, Ok(0), 110),
        (10, 10, Ok(0), 110),
        (1, 12_287, Ok(0), 12_288),
    ] {
        assert_eq!(puppet.call("fd_allocate", &[fd, offset, length]), outcome);
        assert_eq!(puppet.stat("f").unwrap()[3], size);
    }
    assert_eq!(puppet.contents("f").unwrap(), [&b"kept"[..], &[0; 12_284]].concat());
    assert_eq!([other, fd].map(|fd| puppet.write(fd, &pattern(12_288))), [Err(NOSPC), Ok(12_288)]);
    let outcomes = [key, ROOT].map(|fd| puppet.call("fd_allocate", &[fd, 0, 1]));
    assert_eq!(outcomes, [Err(NOTSUP), Err(crate::support::BADF)]);
}

#[test]
fn files_and_directories_have_three_times() {
    let mut puppet = Puppet::moving(Limits::default());
    type Action = fn(&mut Puppet) -> Result<u64, u8>;
    // One in each nanosecond, from 1 on.
    let actions: [(Action, &str, [u64; 3]); 9] = [
        (|it| it.open("tmp/f", CREATE), "tmp", [0, 1, 1]),
        (|it| it.write(5, b"x"), "tmp/f", [1, 2, 2]),
        (|it| it.contents("tmp/f").map(|_| 0), "tmp/f", [3, 2, 2]),
        (|it| it.call("fd_filestat_set_times", &[5, 70, 80, 4]), "tmp/f", [3, 80, 4]),
        (|it| it.call("fd_filestat_set_times", &[5, 70, 80, 1 | 8]), "tmp/f", [70, 5, 5]),
        (|it| it.link("tmp/f", "g"), "tmp/f", [70, 5, 6]),
        (|it| it.rename("g", "tmp/g"), ".", [0, 7, 7]),
        (|it| it.at("path_unlink_file", "tmp/g"), "tmp", [0, 8, 8]),
        (|it| it.call("fd_filestat_set_times", &[ROOT, 0, 0, 2]), ".", [9, 7, 9]),
    ];
    for (action, path, times) in actions {
        puppet.now += base::Duration::from_nanos(1);
        action(&mut puppet).unwrap();
        assert_eq!(puppet.stat(path).unwrap()[4..], times);
    }
}
