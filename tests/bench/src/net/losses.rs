//! One TCP stream on a link that loses frames, between two of our guests and between two Linux guests.

use anyhow::Result;
use harness::number;
use vswitch::control::Request;

use super::rig::{Backend, Guest, Rig};
use super::{FULL, Plan, QUICK, linux, tcp};
use crate::figures::{Figures, median, percentile};
use crate::{Arguments, checkout};

/// How many of 1,000 frames are lost in each direction.
const LOSSES_PER_MILLE: [u16; 3] = [0, 1, 10];

/// All figures of `scripts/bench loss`.
pub fn measure(figures: &mut Figures, args: &Arguments) -> Result<()> {
    // Timeouts are rare, and a round must be long enough to contain some.
    let plan = args.choose(Plan { seconds: 3, ..QUICK }, FULL);
    checkout::script("scripts/peers/linux", &[])?;
    figures.condition("accelerator", "tcg, one thread a machine");
    figures.condition("tcp", "one connection, MTU 1500, no offloads of the NIC, losses both ways");
    figures.condition("linux", "Debian's cloud kernel with its defaults; dd at both ends");
    figures.condition("rounds", format!("{} of {} s in turns, medians", plan.rounds, plan.seconds));
    for loss in LOSSES_PER_MILLE {
        let (mut own, mut other, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..plan.rounds {
            let rates = (between_ours(&plan, loss)?, between_linuxes(&plan, loss)?);
            own.push(rates.0);
            other.push(rates.1);
            ratios.push(rates.0 / rates.1);
        }
        figures.add(&format!("loss_{loss}_per_mille_mbit"), median(&own), "Mbit/s");
        figures.add(&format!("loss_{loss}_per_mille_linux_mbit"), median(&other), "Mbit/s");
        let name = format!("loss_{loss}_per_mille_to_linux_ratio");
        figures.add(&name, median(&ratios), "").at_least(1.0);
        figures.add(&format!("{name}_min"), percentile(&ratios, 0.0), "");
        figures.add(&format!("{name}_max"), percentile(&ratios, 100.0), "");
    }
    Ok(())
}

/// In Mbit/s.
fn between_ours(plan: &Plan, loss: u16) -> Result<f64> {
    let rig = Rig::with_guests(2, Guest::Offloading("none"), Backend::VhostUser)?;
    let sink = rig.ask(2, "tcp sink")?;
    // Linux is measured on an open connection, so here too a lost ARP request must not count.
    tcp::transfer(&Plan { seconds: 1, ..QUICK }, &rig, &sink)?;
    lose(&rig, loss)?;
    number(&tcp::transfer(plan, &rig, &sink)?, "delivered_mbit_per_second")
}

/// In Mbit/s.
fn between_linuxes(plan: &Plan, loss: u16) -> Result<f64> {
    let rig = linux::pair(Guest::LinuxStream("source"), Guest::LinuxStream("sink"))?;
    lose(&rig, loss)?;
    Ok(linux::rate_of_receiver(&rig, plan)? * 8.0 / 1e6)
}

fn lose(rig: &Rig, loss_per_mille: u16) -> Result<()> {
    let link = Request::Link {
        from: "1".into(),
        to: "2".into(),
        loss_per_mille,
        duplicate_per_mille: 0,
        delay_ms: 0,
        jitter_ms: 0,
        one_way: false,
    };
    rig.request(&link).map(drop)
}
