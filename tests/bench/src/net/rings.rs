//! Compares the default ring size with the maximum. Each round measures both.

use anyhow::{Result, ensure};
use base::limits::{RING_SIZE, RING_SIZE_MAX};
use harness::number;

use super::rig::{Backend, Guest, Rig, mac};
use super::{Plan, sent_into_switch};
use crate::figures::{Figures, median};

/// Sent and delivered frames per second, one value per round.
#[derive(Default)]
struct Rates {
    sent: Vec<f64>,
    delivered: Vec<f64>,
}

/// Measures the packet rates with both sizes.
pub(super) fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    let (mut usual, mut long) = (Rates::default(), Rates::default());
    for _ in 0..plan.rounds {
        usual.measure(plan, RING_SIZE)?;
        long.measure(plan, RING_SIZE_MAX)?;
    }
    for (name, rates) in [
        ("pps_64_sent_ring_256", &usual.sent),
        ("pps_64_sent_ring_1024", &long.sent),
        ("pps_64_delivered_ring_256", &usual.delivered),
        ("pps_64_delivered_ring_1024", &long.delivered),
    ] {
        figures.add(name, median(rates), "1/s");
    }
    Ok(())
}

impl Rates {
    fn measure(&mut self, plan: &Plan, ring_size: u16) -> Result<()> {
        let rig = Rig::with_guests(2, Guest::Ringed(ring_size), Backend::VhostUser)?;
        for machine in [1, 2] {
            let status = rig.ask(machine, "status")?;
            for ring in ["receive_ring", "transmit_ring"] {
                ensure!(status[ring] == ring_size, "unexpected ring size: {status}");
            }
        }
        self.sent.push(sent_into_switch(&rig, plan, "")?);
        rig.learn_addresses()?;
        let result = rig.measure(1, &format!("generate {} seconds={}", mac(2), plan.seconds))?;
        self.delivered.push(number(&result, "delivered_pps")?);
        Ok(())
    }
}
