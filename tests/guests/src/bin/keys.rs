//! Uses the replicated store as a directory.

#![forbid(unsafe_code)]

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};

fn main() -> io::Result<()> {
    for number in 0..300 {
        fs::write(format!("/kv/items/{number:03}"), number.to_string())?;
    }
    let paths =
        fs::read_dir("/kv")?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    println!("{} keys, the last is {}", paths.len(), fs::read_to_string(&paths[299])?);
    paths.iter().try_for_each(fs::remove_file)?;

    let mut journal = File::options().create(true).append(true).open("/kv/journal")?;
    journal.write_all(b"one ")?;
    journal.write_all(b"two")?;
    let mut journal = File::options().write(true).open("/kv/journal")?;
    journal.seek(SeekFrom::Start(4))?;
    journal.write_all(b"TWO")?;
    println!("{} bytes", fs::metadata("/kv/journal")?.len());

    for _ in 0..2 {
        println!("{:?}", File::create_new("/kv/lock").map(drop).map_err(|error| error.kind()));
    }
    println!("{:?}", fs::read("/kv/missing").map_err(|error| error.kind()));
    Ok(())
}
