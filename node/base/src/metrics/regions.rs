//! Histograms whose labels come from the settings.

use super::Histogram;
use parking_lot::Mutex;
use prometheus_client::{
    encoding::{EncodeMetric, MetricEncoder},
    metrics::MetricType,
};
use std::{collections::BTreeMap, fmt, sync::Arc};

/// A histogram per region. Clones record together.
#[derive(Debug, Clone, Default)]
pub struct RegionDurations(Arc<Mutex<BTreeMap<String, Arc<Histogram>>>>);

impl RegionDurations {
    #[doc(hidden)]
    pub fn of(&self, region: &str) -> Arc<Histogram> {
        self.0.lock().entry(region.to_owned()).or_default().clone()
    }
}

impl EncodeMetric for RegionDurations {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        for (region, histogram) in self.0.lock().iter() {
            histogram.encode(encoder.encode_family(&[("region", region.as_str())])?)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}
