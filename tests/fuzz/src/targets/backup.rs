//! Files of backups: refused, or restored. The digests are made to fit, so that changes reach the content.

use std::io::Cursor;

use backup::{Backup, NewCluster, Shape, Sparse};
use base::ClusterId;
use crypto::Digest;

const BLOCK_BYTES: usize = 512;

pub(super) fn run(bytes: &[u8]) {
    let _ = Backup::open(Cursor::new(bytes));
    let mut sealed = bytes.to_vec();
    let Some(Ok(mut backup)) = seal(&mut sealed).map(|()| Backup::open(Cursor::new(sealed))) else {
        return;
    };
    let shape = Shape { nodes: 1, disk_sectors: 1 << 17, has_ledger: true, has_images: true };
    let new = NewCluster { cluster: ClusterId(1), shape, secrets: &[[1; 32]], index_gap: 1 };
    if backup.check_room(shape).is_ok() {
        backup.restore(&new, &mut [Sparse::new(shape.disk_sectors)]).expect("it was verified");
    }
}

/// Replaces the digests in a tar file, if its headers lead to them.
fn seal(file: &mut [u8]) -> Option<()> {
    let (mut sums, mut at) = (String::new(), 0);
    loop {
        let header = file.get(at..at + BLOCK_BYTES)?;
        let name = std::str::from_utf8(header[..100].split(|byte| *byte == 0).next()?).ok()?;
        let length = usize::from_str_radix(std::str::from_utf8(&header[124..135]).ok()?, 8).ok()?;
        at += BLOCK_BYTES;
        if name == "SHA256SUMS" {
            file.get_mut(at..at + sums.len())?.copy_from_slice(sums.as_bytes());
            return Some(());
        }
        sums += &format!("{}  {name}\n", Digest::of(file.get(at..at + length)?));
        at += length.next_multiple_of(BLOCK_BYTES);
    }
}
