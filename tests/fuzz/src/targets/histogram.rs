//! A latency histogram of another node: it can be merged and encoded, and its percentiles are ordered.

use base::codec::{Reader, Writer};
use trace::Histogram;

pub(super) fn run(bytes: &[u8]) {
    let Ok(mut histogram) = Histogram::decode(&mut Reader::new(bytes)) else { return };
    histogram.merge(&histogram.clone());
    let percentiles = [0, 500, 999, 1_000].map(|thousandths| histogram.quantile(thousandths));
    assert!(percentiles.is_sorted());
    assert_eq!(percentiles[3].is_some(), histogram.count() > 0);
    let mut encoded = Vec::new();
    histogram.encode(&mut Writer::new(&mut encoded));
    assert_eq!(Histogram::decode(&mut Reader::new(&encoded)), Ok(histogram));
}
