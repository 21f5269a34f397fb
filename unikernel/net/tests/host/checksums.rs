//! Both ends of the other tests have the patched checksum, so they would agree on a wrong one.

use base::Prng;
use smoltcp::wire::checksum;

fn by_definition(bytes: &[u8]) -> u16 {
    bytes.chunks(2).fold(0_u16, |sum, pair| {
        let word = u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]);
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    })
}

#[test]
fn the_checksum_is_the_ones_complement_sum_at_every_length_and_alignment() {
    let mut prng = Prng::new(1);
    let random = (0..70_000).map(|_| prng.next_u64().to_le_bytes()[0]).collect();
    for bytes in [random, vec![0; 70_000], vec![0xff; 70_000]] {
        for length in (0..300).chain([1_480, 8_980, 65_535, 65_536]) {
            for part in bytes.windows(length + 1).take(8).map(|it| &it[1..]) {
                assert_eq!(checksum::data(part), by_definition(part), "{length} bytes");
            }
        }
    }
}
