//! TCP between our guest and a Linux guest through our switch, with checksum and segmentation offloads and
//! mergeable buffers.

use anyhow::{Context, Result, ensure};
use harness::number;

use super::peer::Report;
use crate::figures::Figures;
use crate::net::rig::{Backend, Guest, Rig};
use crate::{Arguments, checkout};

/// The Linux guest's address, as in `scripts/peers/linux.init`.
const LINUX: &str = "198.18.0.2";
/// How much of the stream Linux keeps and sends back.
const KEPT_BYTES: f64 = 4.0 * 1024.0 * 1024.0;
/// Bits of the virtio specification (section 5.1.3), and their names without `VIRTIO_NET_F_`.
const FEATURES: [(usize, &str); 5] =
    [(0, "CSUM"), (1, "GUEST_CSUM"), (7, "GUEST_TSO4"), (11, "HOST_TSO4"), (15, "MRG_RXBUF")];

/// Sends a stream in both directions and reports the use of offloads.
///
/// # Errors
/// If a byte is lost or wrong.
pub fn measure(figures: &mut Figures, _: &Arguments) -> Result<()> {
    checkout::script("scripts/peers/linux", &[])?;
    let mut rig = Rig::new()?;
    rig.start_switch(2, Backend::VhostUser)?;
    rig.boot(1, Guest::Offloading("all"), Backend::VhostUser)?;
    let sink = rig.ask(1, "tcp sink")?;
    let sink = sink["address"].as_str().context("no address in the answer to 'tcp sink'")?;
    rig.start_machine(2, Guest::LinuxTcp(sink), Backend::VhostUser)?;
    rig.wait_for_output(2, "linux: ready")?;
    are_negotiated(&word(&rig, "linux: features ")?)?;

    // Linux closes the connection without a report.
    rig.ask(1, &format!("tcp source {LINUX} 5201 2"))?;
    rig.wait_for_output(2, "linux: reported")?;
    let kept: f64 = word(&rig, "linux: kept ")?.parse()?;
    ensure!(kept == KEPT_BYTES, "Linux received only {kept} bytes");
    let report = hex::decode(word(&rig, "linux: report ")?).map_err(anyhow::Error::msg)?;
    let report = Report::parse(&report)?;
    ensure!(report.bytes as f64 == kept, "bytes were lost: {report:?}");
    // Linux returns our own stream, so this covers both directions.
    ensure!(report.misplaced == 0, "bytes arrived in the wrong place: {report:?}");

    figures.add("there_and_back_bytes", report.bytes as f64, "");
    let status = rig.ask(1, "tcp status")?;
    for name in ["cut_by_card", "cut_here", "summed_by_card", "verified_by_card", "bad_checksum"] {
        figures.add(name, number(&status, name)?, "");
    }
    figures.add("received_frames", number(&rig.ask(1, "status")?, "received")?, "");
    Ok(())
}

/// The rest of the last line with these words in the log of Linux.
fn word(rig: &Rig, words: &str) -> Result<String> {
    let printed = rig.serial_log(2);
    let line = printed.lines().rev().find_map(|line| line.split_once(words));
    let (_, rest) = line.with_context(|| format!("no '{words}' in the log of the Linux guest"))?;
    Ok(rest.trim().to_owned())
}

/// Checks the negotiated features. Linux prints one digit per bit, the lowest first.
fn are_negotiated(features: &str) -> Result<()> {
    for (bit, name) in FEATURES {
        ensure!(
            features.as_bytes().get(bit) == Some(&b'1'),
            "{name} was not negotiated: {features}"
        );
    }
    Ok(())
}
