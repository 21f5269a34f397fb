//! Recovery from lost segments, on a wire with a round trip of 0.2 ms.

use super::*;

/// How long it takes to echo 4 MiB with this many losses in 1000 frames, in each direction.
fn milliseconds(loss: u64, seed: u64) -> u64 {
    let mut world = World::new(64);
    let handle = world.connect_and_echo(50_000, 10);
    world.socket(handle).set_ack_delay(None);
    world.socket(handle).set_nagle_enabled(false);
    (world.loss, world.prng) = (loss, Prng::new(seed));
    let start = world.now;
    world.echo(handle, 4 << 20);
    world.now.since(start).as_millis()
}

#[test]
fn losses_cost_round_trips_and_not_timeouts() {
    let median = |loss| {
        let mut times = [1, 2, 3, 4, 5].map(|seed| milliseconds(loss, seed));
        times.sort_unstable();
        times[2]
    };
    let [perfect, good, bad] = [0, 1, 10].map(median);
    println!("{perfect} ms without loss, {good} ms at 0.1 %, {bad} ms at 1 %");
    assert!(good < perfect * 11 / 10 && bad < perfect * 3 / 2);
}

#[test]
fn a_stream_survives_the_loss_of_every_fifth_frame() {
    for seed in 0..20 {
        let mut world = World::new(64);
        let handle = world.connect_and_echo(50_000, 10);
        (world.loss, world.prng) = (200, Prng::new(seed));
        world.echo(handle, 100_000);
    }
}
