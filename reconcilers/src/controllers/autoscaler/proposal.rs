//! The replica count that one metric's sample asks for, and how the sample is shown.

use super::reading::{Failure, Sample};
use super::sample::go_selector;
use super::spec::{Metric, SourceType, Spec};
use serde_json::{Value, json};
use types::quantity::Quantity;

/// Missing pods count as fully used when scaling down, and missing and unready pods as idle when scaling up, so that both only damp a
/// change. `current` is the target's replica count.
pub fn replicas(spec: &Spec, metric: &Metric, sample: &Sample, current: i64) -> i64 {
    let Sample {
        missing, unready, ..
    } = sample;
    let measured = ratio(metric, sample);
    let scaled = |ratio: f64, pods: i64| ((ratio * pods as f64).ceil() as i64).min(i32::MAX.into());
    if metric.is_total()
        && let Some(target) = &metric.source.target.average_value
    {
        return if current > 0 && spec.tolerates(measured) {
            current
        } else {
            scaled(sample.usage as f64 / target.milli_value().max(1) as f64, 1)
        };
    }
    // Otherwise a target with work to do, and no ready pod yet, would get no replicas.
    if metric.is_total() && spec.min_replicas() == 0 && (current == 0 || sample.measured.count == 0)
    {
        return scaled(measured, 1);
    }
    if missing.count == 0 && (unready.count == 0 || measured <= 1.0) {
        return if spec.tolerates(measured) {
            current
        } else {
            scaled(measured, sample.measured.count)
        };
    }
    let mut assumed = sample.clone();
    let mut groups = Vec::new();
    if measured > 1.0 {
        groups.extend([missing, unready]);
    } else if measured < 1.0 {
        let target = &metric.source.target;
        let usage = match &target.average_value {
            Some(value) => value.milli_value().saturating_mul(missing.count),
            None => {
                missing
                    .requests
                    .saturating_mul(target.average_utilization.max(100))
                    / 100
            }
        };
        assumed.usage = assumed.usage.saturating_add(usage);
        groups.push(missing);
    }
    for pods in groups {
        assumed.measured.count += pods.count;
        assumed.measured.requests = assumed.measured.requests.saturating_add(pods.requests);
    }
    let damped = ratio(metric, &assumed);
    let proposed = scaled(damped, assumed.measured.count);
    if spec.tolerates(damped) {
        current
    } else if measured > 1.0 && damped > 1.0 {
        proposed.max(current)
    } else if measured < 1.0 && damped < 1.0 {
        proposed.min(current)
    } else {
        current
    }
}

/// The measured pods' usage, divided by the target.
pub fn ratio(metric: &Metric, sample: &Sample) -> f64 {
    let target = &metric.source.target;
    match &target.average_value {
        Some(value) => average(sample) as f64 / value.milli_value().max(1) as f64,
        None if metric.is_total() => {
            let value = target.value.as_ref().map_or(1, Quantity::milli_value);
            sample.usage as f64 / value.max(1) as f64
        }
        None => utilization(sample) as f64 / target.average_utilization.max(1) as f64,
    }
}

fn average(sample: &Sample) -> i64 {
    sample.usage / sample.measured.count.max(1)
}

/// In whole percent of the requests. The status has it in 32 bits.
fn utilization(sample: &Sample) -> i32 {
    let percent = i128::from(sample.usage) * 100 / i128::from(sample.measured.requests.max(1));
    i32::try_from(percent).unwrap_or(i32::MAX)
}

fn average_quantity(metric: &Metric, sample: &Sample) -> Quantity {
    match average(sample) {
        milli if metric.source.name == "memory" && milli % 1000 == 0 => {
            Quantity::bytes(milli / 1000)
        }
        milli => Quantity::milli(milli),
    }
}

/// The metric's entry in `status.currentMetrics`.
pub fn status(metric: &Metric, sample: &Sample) -> Value {
    let source = &metric.source;
    let mut current = json!({"averageValue": average_quantity(metric, sample).to_string()});
    match source.target.average_value {
        None if metric.is_total() => {
            current = json!({"value": Quantity::milli(sample.usage).to_string()})
        }
        None => current["averageUtilization"] = json!(utilization(sample)),
        Some(_) => {}
    }
    let mut identifier = json!({"name": source.metric.name});
    if !source.metric.selector.is_null() {
        identifier["selector"] = source.metric.selector.clone();
    }
    let (name, object) = (&source.name, &source.described_object);
    let (field, status) = match metric.r#type {
        SourceType::Resource => ("resource", json!({"name": name, "current": current})),
        SourceType::ContainerResource => (
            "containerResource",
            json!({"name": name, "current": current, "container": source.container}),
        ),
        SourceType::Pods => ("pods", json!({"metric": identifier, "current": current})),
        SourceType::External => (
            "external",
            json!({"metric": identifier, "current": current}),
        ),
        SourceType::Object => {
            let mut described = json!({"kind": object.kind, "name": object.name});
            if !object.api_version.is_empty() {
                described["apiVersion"] = json!(object.api_version);
            }
            let status =
                json!({"metric": identifier, "current": current, "describedObject": described});
            ("object", status)
        }
    };
    json!({"type": format!("{:?}", metric.r#type), field: status})
}

/// The metric's name in conditions and Events.
pub fn name(metric: &Metric) -> String {
    let (source, resource) = (&metric.source, &metric.source.name);
    let name = &source.metric.name;
    match (&source.target.average_value, metric.r#type) {
        (_, SourceType::Pods) => format!("pods metric {name}"),
        (None, SourceType::Object) => format!("{} metric {name}", source.described_object.kind),
        (_, SourceType::Object | SourceType::External) => {
            format!(
                "external metric {name}({})",
                go_selector(&source.metric.selector)
            )
        }
        (Some(_), _) => format!("{resource} resource"),
        (None, SourceType::Resource) => {
            format!("{resource} resource utilization (percentage of request)")
        }
        (None, _) => format!("{resource} container resource utilization (percentage of request)"),
    }
}

/// For the history: `cpu 250% of requests on 2 pods, target 50%`.
pub fn describe(metric: &Metric, sample: &Sample) -> String {
    let source = &metric.source;
    // A source has only one of the two names.
    let mut text = format!("{}{}", source.name, source.metric.name);
    if !source.container.is_empty() {
        text += &format!(" of container {}", source.container);
    }
    let (value, target) = match &source.target.average_value {
        Some(target) => (
            average_quantity(metric, sample).to_string(),
            target.to_string(),
        ),
        None if metric.is_total() => {
            let target = source.target.value.as_ref().map(Quantity::to_string);
            (
                Quantity::milli(sample.usage).to_string(),
                target.unwrap_or_default(),
            )
        }
        None => (
            format!("{}% of requests", utilization(sample)),
            format!("{}%", source.target.average_utilization),
        ),
    };
    let count = sample.measured.count;
    text += &format!(
        " {value} on {count} pod{}",
        if count == 1 { "" } else { "s" }
    );
    for (pods, state) in [(sample.missing, "unmeasured"), (sample.unready, "unready")] {
        if pods.count > 0 {
            text += &format!(", {} {state}", pods.count);
        }
    }
    format!("{text}, target {target}")
}

/// The Warning for an unavailable metric, and the text that stands for it among all of an autoscaler's metrics.
pub fn failure(metric: &Metric, error: &str) -> (Failure, String) {
    let source = &metric.source;
    let (subject, error_text) = match metric.r#type {
        SourceType::Resource => (format!("{} resource", source.name), error.to_owned()),
        SourceType::ContainerResource => {
            (format!("{} container", source.container), error.to_owned())
        }
        SourceType::Pods => ("pods".to_owned(), error.to_owned()),
        SourceType::Object if source.target.average_value.is_none() => {
            ("object".to_owned(), error.to_owned())
        }
        SourceType::Object => (
            "object".to_owned(),
            format!(
                "failed to get {} object metric: {error}",
                source.metric.name
            ),
        ),
        SourceType::External => {
            let name = &source.metric.name;
            let error = match source.target.average_value {
                Some(_) => format!("failed to get {name} external metric: {error}"),
                None => format!("failed to get external metric {name}: {error}"),
            };
            (format!("{name} external"), error)
        }
    };
    let failure = Failure {
        reason: format!("FailedGet{:?}Metric", metric.r#type),
        message: error.to_owned(),
    };
    (
        failure,
        format!("failed to get {subject} metric value: {error_text}"),
    )
}
