//! An end of a tunnel with forged segments and saved states: it stays bounded, and becomes idle.

use base::codec::{Reader, Writer};
use base::limits::TUNNEL_WINDOW_BYTES;
use base::{Duration, Instant};
use telemetry::Label;
use tunnel::{End, Segment};

use crate::input::Input;

pub(super) fn run(bytes: &[u8]) {
    let (mut input, mut now) = (Input::new(bytes), Instant::ORIGIN);
    let mut end = if input.below(2) == 0 { End::open(now) } else { End::new(now) };
    while !input.is_empty() && end.fate().is_none() {
        match input.below(8) {
            0 => _ = end.write(&[0; 9_000][..usize::from(input.u16()) % 9_000], input.u16().into()),
            1 if input.below(2) == 0 => end.close(),
            1 => end.abort_after_output(),
            2 => end.set_room(input.u16().into()),
            3 => now += Duration::from_millis(input.u16().into()),
            4 => {
                let mut saved = Vec::new();
                end.save(&mut Writer::new(&mut saved));
                end = End::load(&mut Reader::new(&input.flip_bits(saved)), now).unwrap_or(end);
                end.resynchronize(now);
            }
            _ => receive(&mut end, &mut input, now),
        }
        end.handle_timeout(now);
        assert!((0..3).any(|_| end.poll_segment(now).is_none()), "it becomes idle");
        assert!(end.fate().is_some() || end.poll_timeout() > now, "it waits for a later time");
        assert!(end.buffered_bytes() <= TUNNEL_WINDOW_BYTES);
        end.traffic();
    }
}

/// Small numbers reach more than random ones, so most of its fields are those.
fn receive(end: &mut End, input: &mut Input<'_>, now: Instant) {
    let (offset, acknowledged, window) = (input.u8().into(), input.u8().into(), input.u16());
    let (mut bytes, room) = (Vec::new(), usize::from(input.u8()));
    let data = &[7; 32][..input.below(32).into()];
    Segment { offset, acknowledged, window, data, ..Segment::default() }
        .write(&mut Writer::new(&mut bytes));
    bytes[0] = input.u8() % 40;
    if input.below(8) == 0 {
        bytes = input.flip_bits(bytes);
    }
    if let Ok(label) = Label::decode(&bytes) {
        assert_eq!(Label::decode(&label.encode()), Ok(label));
    }
    if let Ok(segment) = Segment::read(&mut Reader::new(&bytes)) {
        end.handle_segment(&segment, &mut |data| data.len().min(room), now);
    }
}
