//! Messages of a malicious node.

use base::codec::Writer;
use base::{Instant, NodeId, Prng};
use bytes::Bytes;
use wire::TraceContext;

use crate::tests::world::World;

/// Mostly a small number, which is likely to name a real entry.
fn number(prng: &mut Prng) -> u64 {
    [prng.below(3), prng.below(8), u64::MAX - prng.below(2), prng.next_u64()]
        [prng.below(4) as usize]
}

fn message(prng: &mut Prng) -> Bytes {
    let (mut bytes, kind) = (Vec::new(), prng.below(6) as u8);
    let mut writer = Writer::new(&mut bytes);
    writer.u8(kind).u64(number(prng));
    if kind == telemetry::KEEP {
        (0..4).for_each(|_| _ = writer.u64(number(prng)));
        writer.u16(number(prng) as u16).u8(prng.below(6) as u8).u64(number(prng));
        writer.u32(number(prng) as u32).u32(number(prng) as u32);
    } else {
        trace::Filter::default().encode(writer.u16(number(prng) as u16));
    }
    let index = prng.below(bytes.len() as u64) as usize;
    match prng.below(4) {
        0 => bytes.truncate(index),
        1 => bytes[index] = number(prng) as u8,
        _ => {}
    }
    bytes.into()
}

#[test]
fn no_message_harms_the_node() {
    let (mut world, mut prng, peer) = (World::start(), Prng::new(1), NodeId::new(2).unwrap());
    for count in 1..=50 {
        for _ in 0..200 {
            let trace_id = u128::from(number(&mut prng)) << 64 | u128::from(number(&mut prng));
            let field =
                TraceContext { trace_id, span_id: number(&mut prng), flags: prng.next_u64() as u8 };
            world.node.handle_trace_message(peer, field, message(&mut prng), Instant::ORIGIN);
        }
        assert_eq!(world.redis("INCR a"), format!(":{count}\r\n"));
    }
    assert!(
        world.json("/v1/tracing")["invalid_messages"]
            .as_u64()
            .is_some_and(|count| (1_000..9_000).contains(&count))
    );
    world.pass_ms(4_000);
    assert_eq!(world.node.open_traces(), []);
}
