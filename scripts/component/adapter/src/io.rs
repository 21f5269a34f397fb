//! `wasi:io`: streams, their errors, and polling.

use alloc::rc::Rc;
use alloc::vec::Vec;
use alloc::{format, vec};

use crate::abi::{Slice, exports, give_list};
use crate::event_loop::block;
use crate::stream::{
    Failure, Input, Output, Pollable, Stream, StreamError, TRANSFER_MAX_BYTES, bounded, pollable,
};
use crate::system::Errno;
use crate::wait::Wait;
use crate::{channel, handles, joiner};

impl<T: ?Sized> Stream<T> {
    /// A stream reports a failure once, and is closed from then on.
    fn attempt<R>(
        &self,
        call: impl FnOnce(&T) -> Result<R, StreamError>,
    ) -> Result<R, StreamError> {
        if self.has_failed.get() {
            return Err(StreamError::Closed);
        }
        // A guest may try again and again instead of waiting.
        channel::flush_all();
        let result = call(&self.inner);
        self.has_failed.set(matches!(result, Err(StreamError::Failed(_))));
        result
    }
}

impl Input {
    fn ready(&self) -> &Input {
        block(&mut |wait| self.inner.is_ready(wait));
        self
    }

    fn read(&self, length: u64) -> Result<Vec<u8>, StreamError> {
        self.attempt(|it| it.read(bounded(length)))
    }

    fn skip(&self, length: u64) -> Result<u64, StreamError> {
        Ok(self.read(length)?.len() as u64)
    }
}

impl Output {
    fn is_ready(&self, wait: &mut Wait) -> bool {
        !matches!(self.inner.room(wait), Ok(0))
    }

    fn ready(&self) -> &Output {
        block(&mut |wait| self.is_ready(wait));
        self
    }

    fn room(&self) -> Result<u64, StreamError> {
        Ok(self.attempt(|it| it.room(&mut Wait::default()))? as u64)
    }

    fn write(&self, bytes: &[u8]) -> Result<(), StreamError> {
        self.attempt(|it| it.write(bytes))
    }

    fn write_from(&self, data: Slice) -> Result<(), StreamError> {
        self.attempt(|it| it.write_from(data))
    }

    fn write_all(&self, mut rest: Slice) -> Result<(), StreamError> {
        loop {
            let length = rest.length.min(self.ready().room()? as u32);
            self.write_from(Slice { length, ..rest })?;
            rest = Slice { at: rest.at + length, length: rest.length - length };
            if rest.length == 0 {
                return Ok(());
            }
        }
    }

    fn write_zeroes(&self, length: u64) -> Result<(), StreamError> {
        let is_permitted = |room: usize| length <= room as u64;
        let fits = is_permitted(TRANSFER_MAX_BYTES)
            || self.inner.room(&mut Wait::default()).is_ok_and(is_permitted);
        assert!(fits, "the component writes more than it may");
        self.write(&vec![0; length as usize])
    }

    fn splice(&self, from: &Input, length: u64) -> Result<u64, StreamError> {
        let bytes = from.read(length.min(self.room()?))?;
        self.write(&bytes).map(|()| bytes.len() as u64)
    }
}

fn poll(list: Slice) -> Vec<u32> {
    assert!(list.length > 0, "the component polls an empty list");
    let mut ready = Vec::new();
    block(&mut |wait| {
        for (at, index) in list.elements(4).zip(0..) {
            if handles::borrow::<Pollable>(joiner::load32(at)).0(wait) {
                ready.push(index);
            }
        }
        !ready.is_empty()
    });
    ready
}

exports! { "wasi:io/error":
    "[method]error.to-debug-string"(this: Rc<Failure>) -> memory {
        match *this {
            Failure::System(Errno(number)) => format!("errno {number} of WASI preview 1").into_bytes(),
            Failure::Http(error) => format!("{error:?}").into_bytes(),
        }
    }
}

exports! { "wasi:io/poll":
    "[method]pollable.ready"(this: Rc<Pollable>) -> u32 {
        channel::flush_all();
        this.0(&mut Wait::default())
    }
    "[method]pollable.block"(this: Rc<Pollable>) -> () { block(&mut |wait| this.0(wait)) }
    "poll"(list[n]: Slice) -> memory { give_list(poll(list)) }
}

exports! { "wasi:io/streams":
    "[method]input-stream.read"(this: Rc<Input>, length: u64) -> memory { this.read(length) }
    "[method]input-stream.blocking-read"(this: Rc<Input>, length: u64) -> memory { this.ready().read(length) }
    "[method]input-stream.skip"(this: Rc<Input>, length: u64) -> memory { this.skip(length) }
    "[method]input-stream.blocking-skip"(this: Rc<Input>, length: u64) -> memory { this.ready().skip(length) }
    "[method]input-stream.subscribe"(this: Rc<Input>) -> u32 {
        pollable(move |wait| this.inner.is_ready(wait))
    }

    "[method]output-stream.check-write"(this: Rc<Output>) -> memory { this.room() }
    "[method]output-stream.write"(this: Rc<Output>, data[n]: Slice) -> memory { this.write_from(data) }
    "[method]output-stream.blocking-write-and-flush"(this: Rc<Output>, data[n]: Slice) -> memory {
        this.write_all(data)
    }
    "[method]output-stream.flush"(this: Rc<Output>) -> memory { this.room().map(drop) }
    "[method]output-stream.blocking-flush"(this: Rc<Output>) -> memory { this.ready().room().map(drop) }
    "[method]output-stream.subscribe"(this: Rc<Output>) -> u32 { pollable(move |wait| this.is_ready(wait)) }
    "[method]output-stream.write-zeroes"(this: Rc<Output>, length: u64) -> memory {
        this.write_zeroes(length)
    }
    "[method]output-stream.blocking-write-zeroes-and-flush"(this: Rc<Output>, length: u64) -> memory {
        this.ready().write_zeroes(length)
    }
    "[method]output-stream.splice"(this: Rc<Output>, from: Rc<Input>, length: u64) -> memory {
        this.splice(&from, length)
    }
    "[method]output-stream.blocking-splice"(this: Rc<Output>, from: Rc<Input>, length: u64) -> memory {
        this.ready().splice(from.ready(), length)
    }
}
