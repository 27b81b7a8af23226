//! Writes Prometheus' text format, version 0.0.4. Unlike OpenMetrics, it is what readers of the kubelet's metrics expect.

use std::fmt::{Display, Write};

use crate::instruments::Histogram;

pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

#[derive(Default)]
pub(super) struct Page {
    text: String,
    /// Of the family that is being written.
    name: &'static str,
}

impl Page {
    pub fn gauge(&mut self, name: &'static str, help: &str) -> &mut Self {
        self.family(name, "gauge", help)
    }

    pub fn counter(&mut self, name: &'static str, help: &str) -> &mut Self {
        self.family(name, "counter", help)
    }

    pub fn histogram(&mut self, name: &'static str, help: &str) -> &mut Self {
        self.family(name, "histogram", help)
    }

    /// A series of the histogram that was opened last.
    pub fn buckets(&mut self, labels: &[(&str, &str)], histogram: &Histogram) {
        let buckets = histogram
            .buckets
            .iter()
            .map(|(bound, count)| (bound.to_string(), *count));
        for (bound, count) in buckets.chain([("+Inf".to_owned(), histogram.count)]) {
            self.line("_bucket", &[labels, &[("le", &bound)]].concat(), &count);
        }
        self.line("_sum", labels, &histogram.sum);
        self.line("_count", labels, &histogram.count);
    }

    /// A sample of the family that was opened last.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.line("", labels, &value);
    }

    /// The same with the time of its measurement, from which metrics-server computes rates.
    pub fn sample_at(&mut self, labels: &[(&str, &str)], value: impl Display, time_ms: i64) {
        self.line("", labels, &format_args!("{value} {time_ms}"));
    }

    pub fn finish(self) -> String {
        self.text
    }

    fn family(&mut self, name: &'static str, kind: &str, help: &str) -> &mut Self {
        self.name = name;
        // Writing to a String cannot fail.
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        self
    }

    fn line(&mut self, suffix: &str, labels: &[(&str, &str)], value: &dyn Display) {
        let labels = labels.iter().map(|(name, value)| {
            let value = value.replace('\\', "\\\\").replace('"', "\\\"");
            format!("{name}=\"{}\"", value.replace('\n', "\\n"))
        });
        let name = self.name;
        let _ = match Vec::from_iter(labels).join(",").as_str() {
            "" => writeln!(self.text, "{name}{suffix} {value}"),
            labels => writeln!(self.text, "{name}{suffix}{{{labels}}} {value}"),
        };
    }
}

pub(super) fn seconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped_and_buckets_are_cumulative() {
        let (mut page, mut histogram) = (Page::default(), Histogram::new(&[0.5, 2.0]));
        for value in [0.5, 1.0, 4.0] {
            histogram.observe(value);
        }
        page.gauge("a", "A.")
            .sample_at(&[("x", "\"\\\n"), ("y", "z")], 1.5, 7);
        page.histogram("b", "B.").buckets(&[], &histogram);
        let expected = r#"# HELP a A.
# TYPE a gauge
a{x="\"\\\n",y="z"} 1.5 7
# HELP b B.
# TYPE b histogram
b_bucket{le="0.5"} 1
b_bucket{le="2"} 2
b_bucket{le="+Inf"} 3
b_sum 5.5
b_count 3
"#;
        assert_eq!(page.finish(), expected);
    }
}
