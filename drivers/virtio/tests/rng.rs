//! The entropy device, simulated.

use virtio::fake::{self, FakeDisk, FakeOptions};
use virtio::transport::DeviceType;
use virtio::{InitError, rng};

/// Reads from a device that writes at most so many bytes per request, and reports `excess` more.
fn read(bytes: usize, excess: u32) -> Result<[u8; 32], InitError> {
    let options = FakeOptions { device_type: DeviceType::EntropySource, ..FakeDisk::options(0) };
    let (transport, device) = fake::device(options);
    let (mut next, mut polls) = (0, 0);
    let serve = || {
        device.with_ring(0, |ring| {
            let Some(chain) = ring.take() else { return };
            let count = bytes.min(32 - next);
            ring.write(&chain, 0, &(next as u8..).take(count).collect::<Vec<_>>());
            next += count;
            ring.complete(chain, count as u32 + excess);
            ring.announce();
        });
        polls += 1;
        polls > 100
    };
    let seed = rng::read_seed(transport, fake::allocate, serve);
    assert!(device.status().is_empty(), "it is reset");
    seed
}

#[test]
fn the_seed_may_arrive_in_parts() {
    for bytes in [1, 5, 31, 32] {
        assert_eq!(read(bytes, 0), Ok(std::array::from_fn(|index| index as u8)));
    }
}

#[test]
fn a_device_that_gives_nothing_or_too_much_is_no_source() {
    for (bytes, excess) in [(0, 0), (32, 1), (0, u32::MAX)] {
        assert_eq!(read(bytes, excess), Err(InitError::NoEntropy));
    }
}
