//! Listing a directory, one entry in each step.
//!
//! The cookies 0 and 1 are `.` and `..`. After those, a cookie is the lowest inode that is still to be
//! listed, or in `/kv` the number of the key plus 2.

use alloc::vec::Vec;

use super::metadata::inode_of_key;
use super::{Arguments, Context, Halt, Outcome, SEARCH_FUEL};
use crate::exchange::Page;
use crate::files::{Inode, KV, Kind, Metadata};
use crate::heap;
use crate::store::Operation;

const HEADER_BYTES: u64 = 24;

struct Entry {
    next_cookie: u64,
    inode: Inode,
    kind: Kind,
    name: Vec<u8>,
}

/// The last entry is cut off at the end of the buffer; a buffer that is not full marks the end.
pub(super) fn fd_readdir(
    context: &mut Context<'_>,
    [fd, buffer, length, cookie, ..]: Arguments,
) -> Outcome<u64> {
    let directory = context.directory(fd)?;
    let done = context.task.call.progress.min(length);
    context.check(buffer, length)?;
    let cookie = if done == 0 { cookie } else { context.task.call.cursor };
    let Some(entry) = context.entry(directory, cookie)? else { return Ok(done) };
    let mut bytes = heap::buffer(HEADER_BYTES as usize + entry.name.len())?;
    for word in
        [entry.next_cookie, entry.inode, entry.name.len() as u64 | (entry.kind as u64) << 32]
    {
        bytes.extend_from_slice(&word.to_le_bytes());
    }
    bytes.extend_from_slice(&entry.name);
    bytes.truncate((length - done) as usize);
    context.write(buffer + done, &bytes)?;
    let call = &mut context.task.call;
    call.progress = done + bytes.len() as u64;
    call.cursor = entry.next_cookie;
    if call.progress < length { Err(Halt::Continue) } else { Ok(length) }
}

impl Context<'_> {
    fn entry(&mut self, directory: Inode, cookie: u64) -> Outcome<Option<Entry>> {
        self.charge(2 * SEARCH_FUEL + 4 * self.system.files.len());
        if directory == KV && cookie == 0 {
            self.task.exchange.page = Page::default();
        }
        self.system.files.note_access(directory, self.system.clock.calendar());
        let files = &self.system.files;
        let (next_cookie, inode, name) = match cookie {
            0 => (1, directory, &b"."[..]),
            1 => (2, files.metadata(directory).parent.max(1), &b".."[..]),
            _ if directory == KV => return self.key_entry(cookie),
            _ => match files.next_child(directory, cookie) {
                Some(inode) => (inode + 1, inode, files.metadata(inode).name),
                None => return Ok(None),
            },
        };
        let Metadata { target, kind, .. } = files.metadata(inode);
        Ok(Some(Entry { next_cookie, inode: target, kind, name: heap::copy(name)? }))
    }

    /// A worker keeps one page, so going back starts the listing again.
    fn key_entry(&mut self, cookie: u64) -> Outcome<Option<Entry>> {
        self.task.exchange.take_answer().transpose()?;
        let page = &mut self.task.exchange.page;
        let number = cookie - 2;
        if number < page.first {
            *page = Page::default();
        }
        if let Some(key) = page.keys.get((number - page.first) as usize) {
            let inode = inode_of_key(key);
            let name = heap::copy(key)?;
            self.charge(name.len());
            return Ok(Some(Entry { next_cookie: cookie + 1, inode, kind: Kind::File, name }));
        }
        if page.is_last {
            return Ok(None);
        }
        let cursor = heap::copy(&page.cursor)?;
        self.ask(Operation::List, &cursor, &[]).and(Err(Halt::Continue))
    }
}
