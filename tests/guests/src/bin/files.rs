//! Uses files, arguments, clocks and randomness through Rust's standard library. It expects `/etc/motd`.

#![forbid(unsafe_code)]

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::time::{Duration, Instant, SystemTime};

fn main() -> io::Result<()> {
    println!("{:?} {:?}", std::env::args().collect::<Vec<_>>(), std::env::var("GREETING"));
    contents()?;
    directories()?;
    errors();
    let start = Instant::now();
    std::thread::sleep(Duration::from_millis(20));
    println!("slept: {}", start.elapsed() >= Duration::from_millis(20));
    let seconds = SystemTime::UNIX_EPOCH.elapsed().map_err(io::Error::other)?.as_secs();
    println!("after 2020: {}", seconds > 1_600_000_000);
    println!("random: {}", RandomState::new().hash_one(1) != RandomState::new().hash_one(1));
    std::process::exit(3)
}

fn contents() -> io::Result<()> {
    File::options().append(true).open("/etc/motd")?.write_all(b"appended\n")?;
    print!("{}", fs::read_to_string("/etc/motd")?);
    let mut file = File::options().read(true).write(true).create_new(true).open("/data")?;
    file.write_all(&(0..100_000_u32).map(|number| (number % 251) as u8).collect::<Vec<_>>())?;
    file.set_len(5_000)?;
    file.seek(SeekFrom::End(10_000))?;
    file.write_all(b"end")?;
    file.sync_all()?;
    file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000))?;
    println!("{:?}", fs::metadata("/data")?.modified()?.duration_since(SystemTime::UNIX_EPOCH));
    println!("copied {}", fs::copy("/data", "/copy")?);
    fs::remove_file("/data")?;
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    let sum: u64 = bytes.iter().map(|byte| u64::from(*byte)).sum();
    println!("{} bytes, sum {sum}, equal: {}", bytes.len(), bytes == fs::read("/copy")?);
    Ok(())
}

fn directories() -> io::Result<()> {
    fs::create_dir_all("/a/b/c")?;
    for number in 0..150 {
        fs::write(format!("/a/b/a-file-with-quite-a-long-name-{number:03}"), number.to_string())?;
    }
    fs::rename("/a/b", "/a/moved")?;
    fs::rename("/copy", "/a/moved/c/../a-file-with-quite-a-long-name-001")?;
    let mut entries = Vec::new();
    for entry in fs::read_dir("/a/moved")? {
        let (entry, name) = entry.map(|it| (it.metadata(), it.file_name()))?;
        entries.push((name, entry.map(|it| it.is_file().then_some(it.len()))?));
    }
    entries.sort();
    println!("{} entries: {:?} {:?}", entries.len(), &entries[..3], entries.last());
    println!("{:?}", fs::remove_dir("/a").map_err(|error| error.kind()));
    fs::remove_dir_all("/a")?;
    println!("exists: {}", fs::exists("/a")?);
    Ok(())
}

fn errors() {
    let outcomes = [
        File::open("/missing").map(drop),
        File::open("/etc/motd/inside").map(drop),
        File::open("/../outside").map(drop),
        File::create("/etc").map(drop),
        File::create_new("/etc/motd").map(drop),
        File::open("/etc/motd").and_then(|mut file| file.write_all(b"no")),
        File::open("/etc/motd").and_then(|mut file| file.seek(SeekFrom::Current(-1))).map(drop),
        fs::create_dir("/etc"),
        fs::create_dir("/missing/inside"),
        fs::remove_dir("/etc/motd"),
        fs::remove_file("/etc"),
        fs::rename("/etc", "/etc/inside"),
        fs::rename("/missing", "/other"),
        fs::read_link("/etc/motd").map(drop),
    ];
    for outcome in outcomes {
        println!("{:?}", outcome.map_err(|error| error.raw_os_error()));
    }
}
