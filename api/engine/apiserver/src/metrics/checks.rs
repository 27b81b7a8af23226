//! `/metrics/slis`: the results of the health checks (KEP-3466).

use super::{Labels, process};
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Default)]
pub(crate) struct Checks {
    last: Family<Labels, Gauge>,
    totals: Family<Labels, Counter>,
}

impl Checks {
    pub fn record(&self, endpoint: &str, name: &str, has_passed: bool) {
        let mut labels = vec![("name", name.to_owned()), ("type", endpoint.to_owned())];
        self.last.get_or_create(&labels).set(has_passed.into());
        labels.push((
            "status",
            if has_passed { "success" } else { "error" }.to_owned(),
        ));
        self.totals.get_or_create(&labels).inc();
    }

    pub fn print(&self) -> String {
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register(
            "kubernetes_healthcheck",
            "1 if the check last passed, else 0",
            self.last.clone(),
        );
        registry.register(
            "kubernetes_healthchecks",
            "Results of the check",
            self.totals.clone(),
        );
        process::register_start(&mut registry);
        // Writing into a String cannot fail.
        let _ = encode(&mut text, &registry);
        text
    }
}
