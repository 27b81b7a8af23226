//! Asks `custom.metrics.k8s.io` and `external.metrics.k8s.io` for the autoscalers, as the service account that does so in Kubernetes.

use apiserver::aggregator::{Aggregator, ApiService};
use futures::StreamExt;
use reconcilers::autoscaler::{Answers, Query};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use types::access::User;
use url::Url;

const MAX_IN_FLIGHT: usize = 16;
/// For all queries of one pass, so that a slow adapter does not stop the other autoscalers.
const TIMEOUT: Duration = Duration::from_secs(10);
/// In the order of preference. The fields that are read are the same in both.
const VERSIONS: [&str; 2] = ["v1beta2", "v1beta1"];
/// As much of an adapter's error as is stored in a reading.
const MAX_MESSAGE_CHARS: usize = 500;

pub(super) async fn fetch(aggregator: &Aggregator, queries: BTreeSet<Query>) -> Answers {
    let (services, deadline) = (aggregator.services(), Instant::now() + TIMEOUT);
    let mut asking = Vec::new();
    for query in queries {
        let names = VERSIONS.map(|version| format!("{version}.{}", query.group));
        let registered = names.iter().filter_map(|name| services.get(name));
        let registered = registered.filter(|service| service.is_proxied());
        if let Some(service) = registered.min_by_key(|service| !service.is_available()) {
            asking.push(async move {
                let answer = timeout_at(deadline, ask(aggregator, service, &query)).await;
                let late = |_| Err(format!("no answer within {TIMEOUT:?}"));
                (query, answer.unwrap_or_else(late))
            });
        }
    }
    let answers = futures::stream::iter(asking).buffer_unordered(MAX_IN_FLIGHT);
    answers.collect().await
}

async fn ask(
    aggregator: &Aggregator,
    service: &ApiService,
    query: &Query,
) -> Result<Value, String> {
    if !service.is_available() {
        return Err(format!("the APIService {} is not available", service.name));
    }
    let groups = [
        "system:serviceaccounts",
        "system:serviceaccounts:kube-system",
        "system:authenticated",
    ];
    let user = User {
        name: "system:serviceaccount:kube-system:horizontal-pod-autoscaler".to_owned(),
        groups: groups.map(str::to_owned).into(),
        ..User::default()
    };
    let (status, answer) = aggregator
        .get_as(service, &user, &path(service, query))
        .await?;
    match answer["message"].as_str() {
        _ if status.is_success() => Ok(answer),
        Some(message) => Err(message.chars().take(MAX_MESSAGE_CHARS).collect()),
        None => Err(format!("the adapter answered {status}")),
    }
}

/// With the query, percent-encoded.
fn path(service: &ApiService, query: &Query) -> String {
    let mut url = Url::parse("https://adapter/apis").expect("it is a constant URL");
    if let Ok(mut segments) = url.path_segments_mut() {
        segments.extend([query.group, &service.version]);
        segments.extend(&query.segments);
    }
    for (name, value) in &query.parameters {
        url.query_pairs_mut().append_pair(name, value);
    }
    url[url::Position::BeforePath..].to_owned()
}
