//! The resources that the node has run out of, for its log, metrics and health.
//!
//! They are warnings, and do not make the node unhealthy: a load balancer that took it out for them would
//! pass the overload on to the other nodes.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use base::{Duration, Instant};

use crate::{LogBuffer, Page};

/// How long a shortage is a warning after its last report, and how often it is logged.
const LASTS: Duration = Duration::from_secs(60);
/// The end of a shortage that lasts.
const NEVER: Instant = Instant::from_nanos(u64::MAX);

#[derive(Debug)]
struct Shortage {
    resource: &'static str,
    text: Cow<'static, str>,
    reports: u64,
    /// When the shortage stops being a warning, or [`NEVER`].
    ends: Instant,
    /// When the next report may be logged.
    log_at: Instant,
}

/// One entry for each resource that was ever exhausted.
#[derive(Debug, Default)]
pub struct Shortages(Vec<Shortage>);

impl Shortages {
    /// Reports that a component has run out of a resource.
    #[cold]
    pub fn report(
        &mut self,
        component: &str,
        resource: &'static str,
        text: Cow<'static, str>,
        log: &mut LogBuffer,
        now: Instant,
    ) {
        let index = self.0.iter().position(|it| it.resource == resource).unwrap_or_else(|| {
            self.0.push(Shortage { resource, text: "".into(), reports: 0, ends: now, log_at: now });
            self.0.len() - 1
        });
        let it = &mut self.0[index];
        it.text = text;
        it.reports += 1;
        it.ends = now + LASTS;
        if it.log_at <= now {
            it.log_at = now + LASTS;
            log::warn!(logger: log.at(now), target: component, "{}", it.text);
        }
    }

    /// Reports a shortage that lasts until [`Shortages::end`]. It counts once, unless its text changes.
    #[cold]
    pub fn begin(
        &mut self,
        component: &str,
        resource: &'static str,
        text: Cow<'static, str>,
        log: &mut LogBuffer,
        now: Instant,
    ) {
        if let Some(it) = self.0.iter_mut().find(|it| it.resource == resource) {
            if it.text != text {
                it.log_at = now;
            } else if it.ends == NEVER {
                return;
            }
        }
        self.report(component, resource, text, log, now);
        if let Some(it) = self.0.iter_mut().find(|it| it.resource == resource) {
            it.ends = NEVER;
        }
    }

    /// Whether a shortage has begun and not ended.
    pub fn lasts(&self, resource: &str) -> bool {
        self.0.iter().any(|it| it.ends == NEVER && it.resource == resource)
    }

    /// Ends a shortage that [`Shortages::begin`] has reported, if there is one.
    #[inline]
    pub fn end(&mut self, resource: &str, now: Instant) {
        if let Some(it) = self.0.iter_mut().find(|it| it.ends == NEVER && it.resource == resource) {
            it.ends = now;
        }
    }

    /// The resources that were exhausted lately, with their texts.
    pub fn warnings(&self, now: Instant) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().filter(move |it| now < it.ends).map(|it| (it.resource, &*it.text))
    }

    /// Adds the metrics of the shortages to a page.
    pub fn write_metrics(&self, page: &mut Page, now: Instant) {
        let help = "Resources that are nearly exhausted, or were exhausted in the last minute.";
        page.gauge("coterie_warnings", help, self.warnings(now).count());
        page.metric("coterie_exhausted_total", "counter", "Reports that a resource was exhausted.")
            .by("resource", self.0.iter().map(|it| (it.resource, it.reports)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_is_logged_once_a_minute_and_shown_for_a_minute() {
        let mut shortages = Shortages::default();
        let mut log = LogBuffer::default();
        let at = |seconds: u64| Instant::from_millis(1_000 * seconds);
        for second in 0..=100 {
            shortages.report("test", "a", format!("full at {second}").into(), &mut log, at(second));
        }
        shortages.report("test", "b", "full too".into(), &mut log, at(101));
        assert_eq!(log.count(), 3);
        let shown = |second| Vec::from_iter(shortages.warnings(at(second)));
        assert_eq!(shown(159), [("a", "full at 100"), ("b", "full too")]);
        assert_eq!(shown(160), [("b", "full too")]);
        assert_eq!(shown(161), []);
    }
}
