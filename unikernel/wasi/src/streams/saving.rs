//! Streams in a snapshot.

use base::limits::{WASI_BACKLOG_MAX, WASI_LISTENERS_MAX};
use wasm::SnapshotError::{Damaged, Inconsistent, TooLarge};

use super::{Holder, Notices, Stream, Streams};
use crate::config::Limits;
use crate::descriptors::{Descriptors, Target};
use crate::files::{ADDRESS_MAX_BYTES, is_service};
use crate::heap;
use crate::record::{Loader, Result, Saver, check};

/// The tags of the other holders are the numbers of the listeners.
const PARKED: u8 = 253;
const DESCRIPTOR: u8 = 254;
const NOBODY: u8 = 255;

impl Streams {
    pub(crate) fn save(&self, s: &mut Saver) {
        for backlog in self.backlogs {
            s.flag(backlog.is_some());
        }
        s.number(self.awaited.into()).flag(self.has_polled);
        s.flag(self.has_changed).number(self.next_id).count(self.streams.len());
        for stream in &self.streams {
            s.number(stream.id).tag(match stream.holder {
                Holder::Backlog(listener) => listener,
                Holder::Parked => PARKED,
                Holder::Descriptor => DESCRIPTOR,
                Holder::Nobody => NOBODY,
            });
            s.flag(stream.is_outbound)
                .bytes(&stream.service)
                .ring(&stream.input)
                .ring(&stream.output);
            s.flag(stream.has_input_ended).flag(stream.has_output_ended).flag(stream.is_deaf);
            s.flag(stream.is_reset).flag(stream.is_released).tag(stream.reads);
        }
    }

    pub(crate) fn load(l: &mut Loader<'_>, limits: &Limits) -> Result<Streams> {
        let mut streams = Streams::new(0, limits);
        for backlog in &mut streams.backlogs {
            *backlog = l.flag().then_some(0);
        }
        // Otherwise a server shows itself by a stream that it has accepted, or when its call is entered next.
        if !l.is_version_2 {
            streams.awaited = l.count(u16::MAX.into(), "listeners") as u16;
            streams.has_polled = l.flag();
        }
        streams.has_changed = l.flag();
        streams.next_id = l.counter();
        for _ in 0..l.count(2 * limits.streams, "streams") {
            let stream = Stream::load(l, limits.stream_buffer_bytes)?;
            if let Holder::Backlog(listener) = stream.holder {
                let waiting = streams.backlogs[usize::from(listener)].as_mut();
                *waiting
                    .filter(|it| usize::from(**it) < WASI_BACKLOG_MAX)
                    .ok_or(Inconsistent("backlog"))? += 1;
            }
            if l.is_version_2 && !stream.is_outbound && stream.holder == Holder::Descriptor {
                // The record does not say on which listener.
                streams.note_waiting(0);
            }
            heap::push(&mut streams.streams, stream)?;
        }
        let fits = streams.count(true).max(streams.count(false)) <= limits.streams;
        if fits { Ok(streams) } else { Err(TooLarge("streams")) }
    }

    /// Checks the restored streams, and that descriptors correspond one to one to the listeners and streams
    /// that they should hold.
    pub(crate) fn check(&self, descriptors: &Descriptors) -> Result<()> {
        let mut lowest = 1;
        for stream in &self.streams {
            let is_named =
                stream.service.is_empty() || stream.is_outbound && is_service(&stream.service);
            let is_held = !stream.is_released || stream.holder == Holder::Descriptor;
            check((lowest..self.next_id).contains(&stream.id) && is_named && is_held, "stream")?;
            let is_used = stream.is_outbound || stream.is_reset || stream.has_output_ended;
            let is_in_place = match stream.holder {
                Holder::Backlog(listener) => !is_used && self.pooled != Some(listener),
                Holder::Parked => !is_used && self.is_pool_listening(),
                Holder::Descriptor | Holder::Nobody => true,
            };
            check(is_in_place, "backlog")?;
            lowest = stream.id + 1;
        }
        check(lowest <= self.next_id, "stream")?;
        let mut holders = heap::zeros(WASI_LISTENERS_MAX + self.streams.len())?;
        for descriptor in descriptors.iter() {
            let position = match descriptor.target {
                Target::Listener(listener) => usize::from(listener),
                Target::Stream(id) => {
                    WASI_LISTENERS_MAX + self.position(id).ok_or(Inconsistent("descriptor"))?
                }
                _ => continue,
            };
            holders[position] = holders[position].saturating_add(1);
        }
        let listeners = self.backlogs.iter().map(Option::is_some);
        let expected =
            listeners.chain(self.streams.iter().map(|it| it.holder == Holder::Descriptor));
        check(expected.map(u8::from).eq(holders), "descriptor")
    }
}

impl Stream {
    fn load(l: &mut Loader<'_>, buffer_bytes: usize) -> Result<Stream> {
        Ok(Stream {
            id: l.number(),
            holder: match l.tag() {
                PARKED => Holder::Parked,
                DESCRIPTOR => Holder::Descriptor,
                NOBODY => Holder::Nobody,
                listener if usize::from(listener) < WASI_LISTENERS_MAX => Holder::Backlog(listener),
                _ => return Err(Damaged),
            },
            is_outbound: l.flag(),
            service: l.bytes(ADDRESS_MAX_BYTES, "names"),
            input: l.bytes(buffer_bytes, "buffers of streams").into(),
            output: l.bytes(buffer_bytes, "buffers of streams").into(),
            has_input_ended: l.flag(),
            has_output_ended: l.flag(),
            is_deaf: l.flag(),
            is_reset: l.flag(),
            is_released: l.flag(),
            reads: if l.is_version_2 { 0 } else { l.tag() },
            parked_at: None,
            has_changed: false,
            turn: Default::default(),
            notices: Notices { open: true, readable: true, writable: true, awaits_credit: true },
        })
    }
}
