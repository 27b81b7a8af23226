//! Pods, Object and External metrics: what to ask the aggregated metrics APIs, and the samples that their answers give.

use super::reading::Sample;
use super::sample::{TargetPod, go_selector};
use super::spec::{Metric, SourceType};
use super::target::find_resource;
use crate::controllers::served_kinds::ServedKinds;
use crate::world::World;
use serde_json::Value;
use std::collections::BTreeMap;
use types::json::{items, text};
use types::quantity::Quantity;
use types::selector::LabelSelector;

const CUSTOM: &str = "custom.metrics.k8s.io";
const EXTERNAL: &str = "external.metrics.k8s.io";

/// One GET request. Nothing in it is percent-encoded yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Query {
    pub group: &'static str,
    /// The path below the group version.
    pub segments: Vec<String>,
    pub parameters: Vec<(&'static str, String)>,
}

/// Each answer is a list of metric values. A query has none if its API is not registered.
pub type Answers = BTreeMap<Query, Result<Value, String>>;

/// None for a resource metric. `pods` is the target's selector.
pub fn query(
    world: &World,
    kinds: &ServedKinds,
    namespace: &str,
    metric: &Metric,
    pods: &LabelSelector,
) -> Option<Result<Query, String>> {
    let (name, object) = (&*metric.source.metric.name, &metric.source.described_object);
    let build = |group, below: &[&str], mut parameters: Vec<_>, parameter| {
        let selector = &metric.source.metric.selector;
        if !selector.is_null() {
            let selector = LabelSelector::from_object(Some(selector));
            let selector = selector.map_err(|error| error.to_string())?;
            parameters.extend((!selector.is_empty()).then(|| (parameter, selector.to_string())));
        }
        let segments = ["namespaces", namespace]
            .into_iter()
            .chain(below.iter().copied());
        Ok(Query {
            group,
            segments: segments.map(str::to_owned).collect(),
            parameters,
        })
    };
    let custom =
        |below: &[&str], parameters| build(CUSTOM, below, parameters, "metricLabelSelector");
    Some(match metric.r#type {
        SourceType::Resource | SourceType::ContainerResource => return None,
        SourceType::External => build(EXTERNAL, &[name], Vec::new(), "labelSelector"),
        SourceType::Pods => custom(
            &["pods", "*", name],
            vec![("labelSelector", pods.to_string())],
        ),
        // Always the autoscaler's own namespace, whichever it names.
        SourceType::Object if object.kind == "Namespace" && !object.api_version.contains('/') => {
            custom(&["metrics", name], Vec::new())
        }
        SourceType::Object => find_resource(world, kinds, object).and_then(|(resource, _)| {
            let resource = match resource.split_once('/') {
                Some((group, plural)) => format!("{plural}.{group}"),
                None => resource,
            };
            custom(&[&resource, &object.name, name], Vec::new())
        }),
    })
}

/// The error is the text of Kubernetes' Event for a metric that is unavailable.
pub fn take(
    metric: &Metric,
    namespace: &str,
    query: Result<Query, String>,
    answers: &Answers,
    pods: &[TargetPod],
    replicas: i64,
) -> Result<Sample, String> {
    let (source, name) = (&metric.source, &metric.source.metric.name);
    let values = values(metric, query, answers).map_err(|why| match metric.r#type {
        SourceType::Object => {
            let object = &source.described_object;
            let (kind, own) = (&object.kind, &object.name);
            format!("unable to get metric {name}: {kind} on {namespace} {own}/{why}")
        }
        SourceType::External => {
            let selector = go_selector(&source.metric.selector);
            format!("unable to get external metric {namespace}/{name}/{selector}: {why}")
        }
        _ => format!("unable to get metric {name}: {why}"),
    })?;
    if metric.r#type == SourceType::Pods {
        return of_pods(&BTreeMap::from_iter(values), pods);
    }
    let mut sample = Sample {
        usage: (values.iter()).fold(0, |sum: i64, (_, value)| sum.saturating_add(*value)),
        ..Sample::default()
    };
    sample.measured.count = match source.target.average_value {
        Some(_) => pods.len(),
        None if pods.is_empty() && replicas > 0 => {
            let why = "no pods returned by selector while calculating replica count";
            return Err(format!("unable to calculate ready pods: {why}"));
        }
        None => pods.iter().filter(|pod| pod.is_ready()).count(),
    } as i64;
    Ok(sample)
}

/// Each value in thousandths, with the name of the object that it describes.
fn values<'a>(
    metric: &Metric,
    query: Result<Query, String>,
    answers: &'a Answers,
) -> Result<Vec<(&'a str, i64)>, String> {
    let (api, unregistered) = match metric.r#type {
        SourceType::External => {
            let name = &metric.source.metric.name;
            let why = "the server could not find the requested resource";
            ("external", format!("{why} (get {name}.{EXTERNAL})"))
        }
        _ => (
            "custom",
            format!("no custom metrics API ({CUSTOM}) registered"),
        ),
    };
    let failed = |why: &str| format!("unable to fetch metrics from {api} metrics API: {why}");
    let answer = answers.get(&query.map_err(|why| failed(&why))?);
    let answer = answer.ok_or_else(|| failed(&unregistered))?;
    let list = items(&answer.as_ref().map_err(|why| failed(why))?["items"]);
    if metric.r#type == SourceType::Object && list.len() != 1 {
        let count = list.len();
        return Err(failed(&format!(
            "the custom metrics API server returned {count} results when we asked for exactly one"
        )));
    }
    if list.is_empty() {
        return Err(format!("no metrics returned from {api} metrics API"));
    }
    let values = list.iter().map(|item| {
        let value = Quantity::from_json(&item["value"]);
        let value = value.ok_or_else(|| failed("a value is not a quantity"))?;
        Ok((text(&item["describedObject"]["name"]), value.milli_value()))
    });
    values.collect()
}

fn of_pods(values: &BTreeMap<&str, i64>, pods: &[TargetPod]) -> Result<Sample, String> {
    let mut sample = Sample::default();
    for pod in pods {
        match values.get(pod.name) {
            _ if pod.is_pending() => sample.unready.count += 1,
            None => sample.missing.count += 1,
            Some(value) => {
                sample.usage = sample.usage.saturating_add(*value);
                sample.measured.count += 1;
            }
        }
    }
    match sample.measured.count {
        0 => Err("did not receive metrics for targeted pods (pods might be unready)".to_owned()),
        _ => Ok(sample),
    }
}
