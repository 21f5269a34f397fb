//! Hard and symbolic links where wasmtime is no guide: in the image, in `/kv`, and at the limits.

use base::limits::{WASI_PATH_MAX_BYTES, WASI_SYMLINKS_MAX};
use wasi::Limits;

use crate::files::{list, with_files};
use crate::support::{
    BLOCKED, CREATE, LOOP, NAMETOOLONG, NOENT, NOSPC, PATH, PERM, Puppet, ROOT, XDEV,
};

#[test]
fn a_file_of_the_image_lasts_until_its_last_name_and_descriptor_are_gone() {
    let mut puppet = with_files(&[("d/f", Some(b"image"))], Limits::default());
    puppet.link("d/f", "one").unwrap();
    puppet.link("one", "two").unwrap();
    let [inode, ..] = puppet.stat("d/f").unwrap();
    assert_eq!(puppet.stat("two").unwrap()[..4], [inode, 4, 3, 5]);
    puppet.at("path_unlink_file", "d/f").unwrap();
    puppet.at("path_remove_directory", "d").unwrap();
    let fd = puppet.open("one", 0).unwrap();
    puppet.write(fd, b"I").unwrap();
    puppet.at("path_unlink_file", "one").unwrap();
    assert_eq!(puppet.contents("two").unwrap(), b"Image");
    puppet.at("path_unlink_file", "two").unwrap();
    assert_eq!(puppet.read(fd, 9).unwrap(), b"mage");
    puppet.close(fd).unwrap();
    assert_eq!(puppet.process.usage().file_bytes, 0);
}

#[test]
fn a_hard_link_can_be_made_through_a_symbolic_one() {
    let mut puppet = with_files(&[("f", Some(b""))], Limits::default());
    puppet.symlink("f", "s").unwrap();
    puppet.poke(PATH, b"sh");
    puppet.call("path_link", &[ROOT, 1, PATH, 1, ROOT, PATH + 1, 1]).unwrap();
    assert_eq!(puppet.stat("h").unwrap(), puppet.stat("f").unwrap());
}

#[test]
fn links_lead_into_the_store_but_are_not_in_it() {
    let mut puppet = Puppet::moving(Limits::default());
    puppet.symlink("../kv/app", "tmp/data").unwrap();
    assert_eq!([puppet.link("kv/a", "b"), puppet.link("tmp/data", "kv/a")], [Err(XDEV); 2]);
    assert_eq!([puppet.symlink("a", "kv/a"), puppet.symlink("a", "net/a")], [Err(PERM); 2]);
    assert_eq!(puppet.open("tmp/data/key", 0), Err(BLOCKED));
    assert_eq!(puppet.request().1.key, b"app/key");
}

#[test]
fn the_limits_on_following_links() {
    let mut puppet = Puppet::new(Limits::default());
    puppet.open("0", CREATE).unwrap();
    for number in 1..=100 {
        puppet.symlink(&(number - 1).to_string(), &number.to_string()).unwrap();
    }
    let counts = [WASI_SYMLINKS_MAX, WASI_SYMLINKS_MAX + 1, 100];
    assert_eq!(
        counts.map(|it| puppet.open(&it.to_string(), 0).err()),
        [None, Some(LOOP), Some(LOOP)]
    );
    let lengths = [WASI_PATH_MAX_BYTES, WASI_PATH_MAX_BYTES + 1, 50_000];
    let outcomes = lengths.map(|length| puppet.symlink(&"./".repeat(length)[..length], "long"));
    assert_eq!(outcomes, [Ok(0), Err(NAMETOOLONG), Err(NAMETOOLONG)]);
    let before = puppet.process.fuel_used();
    puppet.open("long/0", 0).unwrap();
    assert!(puppet.process.fuel_used() - before > 100_000, "a target costs as much as a path");
    assert_eq!(
        [puppet.open("long/1", 0), puppet.open(&"long/".repeat(30), 0)],
        [Err(NAMETOOLONG); 2]
    );
}

#[test]
fn links_count_against_the_limits_and_give_everything_back() {
    let mut puppet = Puppet::moving(Limits { inodes: 2, file_bytes: 4_096, ..Limits::default() });
    for _ in 0..3 {
        assert_eq!([puppet.symlink("x", "a"), puppet.symlink("x", "b")], [Ok(0), Err(NOSPC)]);
        assert_eq!([puppet.link("a", "tmp/b"), puppet.link("a", "b")], [Ok(0), Err(NOSPC)]);
        assert_eq!((puppet.stat("b"), list(&mut puppet, "tmp")), (Err(NOENT), vec!["b".into()]));
        assert_eq!(["a", "tmp/b"].map(|it| puppet.at("path_unlink_file", it)), [Ok(0); 2]);
    }
}
