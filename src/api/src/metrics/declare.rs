//! The two ways to declare a metric: one that the code updates, and one that is read during a scrape.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{
    GaugeVec, HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, Result,
};

/// Metrics that one part of the program updates.
pub trait Group: Sized {
    /// Creates them; see [`super::Metrics::add`].
    ///
    /// # Errors
    /// If a name is invalid or taken.
    fn declare(declare: &Declarations) -> Result<Self>;
}

impl Group for super::BackupMetrics {
    fn declare(declare: &Declarations) -> Result<Self> {
        Self::new(&declare.0)
    }
}

/// Creates metrics, and registers them.
#[derive(Debug, Clone, Default)]
pub struct Declarations(pub(super) Registry);

impl Declarations {
    pub(super) fn add<M: Collector + Clone + 'static>(&self, metric: M) -> Result<M> {
        self.0.register(Box::new(metric.clone()))?;
        Ok(metric)
    }

    pub(super) fn gauge(&self, name: &str, help: &str) -> Result<IntGauge> {
        self.add(IntGauge::new(name, help)?)
    }

    pub(super) fn gauges(&self, name: &str, help: &str, labels: &[&str]) -> Result<IntGaugeVec> {
        self.add(IntGaugeVec::new(Opts::new(name, help), labels)?)
    }

    pub(super) fn counters(&self, name: &str, help: &str, labels: &[&str]) -> Result<IntCounterVec> {
        self.add(IntCounterVec::new(Opts::new(name, help), labels)?)
    }

    pub(super) fn histograms(
        &self,
        name: &str,
        help: &str,
        buckets: &[f64],
        labels: &[&str],
    ) -> Result<HistogramVec> {
        let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        self.add(HistogramVec::new(options, labels)?)
    }

    /// Calls `read` in each scrape, for as long as others keep `source` alive. An engine closes its files only when it is dropped.
    pub(super) fn read<S: ?Sized + Send + Sync + 'static>(
        &self,
        name: &str,
        source: &Arc<S>,
        read: impl Fn(&S, &mut Scrape) -> Result<()> + Send + Sync + 'static,
    ) -> Result<()> {
        self.0.register(Box::new(Reader {
            id: Desc::new(name.to_owned(), name.to_owned(), Vec::new(), HashMap::new())?,
            source: Arc::downgrade(source),
            read,
        }))
    }
}

struct Reader<S: ?Sized, F> {
    /// The registry tells collectors apart by their descriptions.
    id: Desc,
    source: Weak<S>,
    read: F,
}

impl<S: ?Sized + Send + Sync, F: Fn(&S, &mut Scrape) -> Result<()> + Send + Sync> Collector for Reader<S, F> {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.id]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut scrape = Scrape(Vec::new());
        if let Some(Err(error)) = self
            .source
            .upgrade()
            .map(|source| (self.read)(&source, &mut scrape))
        {
            tracing::error!(%error, "Cannot read metrics");
        }
        scrape.0
    }
}

/// The values of one scrape. Unknown ones are left out.
pub(super) struct Scrape(Vec<MetricFamily>);

impl Scrape {
    pub(super) fn gauge(&mut self, name: &str, help: &str, value: f64) -> Result<()> {
        self.gauges(name, help, [], [([""; 0], value)])
    }

    pub(super) fn counter(&mut self, name: &str, help: &str, value: u64) -> Result<()> {
        self.counters(name, help, [], [([], value)])
    }

    pub(super) fn gauges<L: AsRef<str>, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&str; N],
        values: impl IntoIterator<Item = ([L; N], f64)>,
    ) -> Result<()> {
        let gauges = GaugeVec::new(Opts::new(name, help), &labels)?;
        for (labels, value) in values {
            gauges
                .with_label_values(&labels.each_ref().map(L::as_ref))
                .set(value);
        }
        self.0.extend(gauges.collect());
        Ok(())
    }

    pub(super) fn counters<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&str; N],
        values: impl IntoIterator<Item = ([&'static str; N], u64)>,
    ) -> Result<()> {
        let counters = IntCounterVec::new(Opts::new(name, help), &labels)?;
        for (labels, value) in values {
            counters.with_label_values(&labels).inc_by(value);
        }
        self.0.extend(counters.collect());
        Ok(())
    }
}
