//! How soon a span is visible, and whether the spans of different nodes are in order.

use anyhow::Context;
use trace::{Span, otlp};

use crate::bench::figures::Target::AtMost;
use crate::bench::figures::{Figures, percentile};
use crate::bench::{load, machines};
use launcher::cluster::client;
use launcher::cluster::state::Description;
use launcher::interrupt;

pub(super) fn measure(
    figures: &mut Figures,
    description: &Description,
    writes: u64,
) -> anyhow::Result<()> {
    eprintln!("comparing the clocks of spans");
    super::set_sampling(description, "0%")?;
    let follower = machines::leader(description)? % 3 + 1;
    let (mut clients, port) =
        (load::connect(description.resp_port(follower), 1)?, description.http_port(follower));
    let (mut errors_ms, mut early, mut too_early, mut delays_ms) = (Vec::new(), 0, 0, Vec::new());
    for number in 1..=writes {
        interrupt::check()?;
        let context = format!("00-{number:032x}-{number:016x}-01");
        redis::pipe().cmd("TRACE.CONTEXT").arg(context).set("key", number).exec(&mut clients[0])?;
        delays_ms.push(
            client::page(port, "/v1/tracing")?["store_delay_ns"].as_f64().context("no delay")?
                / 1e6,
        );
        let json = client::text(port, &format!("/v1/traces/{number:032x}?format=otlp"))?;
        let batch = otlp::from_json(json.as_bytes()).map_err(anyhow::Error::msg)?;
        let spans = Span::decode_all(&batch);
        for child in &spans {
            let is_sender = |parent: &&Span<'_>| {
                Some(parent.id) == child.parent && parent.node() != child.node()
            };
            let Some(parent) = spans.iter().find(is_sender) else { continue };
            let (ours, theirs) = child
                .clock_error()
                .zip(parent.clock_error())
                .context("a clock error is unknown")?;
            let (error, lead) = (
                (ours + theirs).as_nanos(),
                parent.start_unix_nanos.saturating_sub(child.start_unix_nanos),
            );
            errors_ms.push(error as f64 / 1e6);
            (early, too_early) = (early + u32::from(lead > 0), too_early + u32::from(lead > error));
        }
    }
    figures.condition(
        "clocks",
        format!(
            "{writes} SETs through a follower, {} spans with a parent on another node",
            errors_ms.len()
        ),
    );
    figures.add("visible_after_p50_ms", percentile(&mut delays_ms, 50.0), "ms", Some(AtMost(1.0)));
    figures.add("visible_after_p99_ms", percentile(&mut delays_ms, 99.0), "ms", Some(AtMost(1.0)));
    figures.add("clock_error_p50_ms", percentile(&mut errors_ms, 50.0), "ms", Some(AtMost(1.0)));
    figures.add("spans_before_their_cause", early.into(), "", None);
    figures.add("of_those_beyond_the_error", too_early.into(), "", Some(AtMost(0.0)));
    Ok(())
}
