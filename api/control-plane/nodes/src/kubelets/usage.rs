//! The CPU and memory on kubelets' nodes, from their `/stats/summary`. They are asked only while somebody wants the figures.

use super::{CONNECT_TIMEOUT, Kubelet, Kubelets};
use agent_protocol::proto::{ContainerUsage, PodUsage, Usage};
use apiserver::node_streams::UsageQuery;
use eventstore::Time;
use http_body_util::{BodyExt, Limited};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout, timeout_at};

const MAX_SUMMARY_BYTES: usize = 2 << 20;
static REQUESTS: Semaphore = Semaphore::const_new(32);
/// The kubelet averages its CPU rates over about this time.
const WINDOW_MS: u32 = 10_000;
/// While a request is under way, the answer to one of this many periods ago is served.
const LIFETIME_PERIODS: u32 = 4;

/// By node: when it was last asked, and its figures. The channel closes when the request ends.
#[derive(Default)]
pub(super) struct Cache(Mutex<BTreeMap<String, (Instant, Answer)>>);

type Answer = watch::Receiver<Option<Usage>>;

impl Kubelets {
    pub(crate) async fn usage(
        self: &Arc<Self>,
        query: &UsageQuery,
        period: Duration,
        deadline: Instant,
    ) -> Vec<Usage> {
        let mut reports = Vec::new();
        for mut answer in seams::blocking(|| self.refresh(query, period)) {
            let _ = timeout_at(deadline, answer.wait_for(|_| false)).await;
            reports.extend(answer.borrow().clone());
        }
        reports
            .iter_mut()
            .for_each(|usage| usage.pods.retain(|pod| query.has_namespace(&pod.namespace)));
        reports
    }

    fn refresh(self: &Arc<Self>, query: &UsageQuery, period: Duration) -> Vec<Answer> {
        let view = self.registry.replica().view();
        let nodes = view
            .list("nodes", None)
            .filter(|node| query.has_node(&node.key.name));
        let kubelets = Vec::from_iter(nodes.filter_map(|node| self.find(&view, &node.key.name)));
        let mut cache = self.usage.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_within = |(asked, answer): &(Instant, Answer), age| {
            asked.elapsed() < age || answer.has_changed().is_ok()
        };
        cache.retain(|_, known| is_within(known, period * LIFETIME_PERIODS));
        Vec::from_iter(
            kubelets
                .into_iter()
                .map(|kubelet| match cache.get(&kubelet.node) {
                    Some(known) if is_within(known, period) => known.1.clone(),
                    known => {
                        let (sender, answer) =
                            watch::channel(known.and_then(|it| it.1.borrow().clone()));
                        cache.insert(kubelet.node.clone(), (Instant::now(), answer.clone()));
                        tokio::spawn(async move {
                            let _turn = REQUESTS.acquire().await;
                            sender.send_replace(
                                timeout(CONNECT_TIMEOUT, read(&kubelet))
                                    .await
                                    .ok()
                                    .flatten(),
                            );
                        });
                        answer
                    }
                }),
        )
    }
}

#[derive(Deserialize)]
struct Summary {
    node: Figures,
    pods: Option<Vec<Pod>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Pod {
    pod_ref: Reference,
    containers: Option<Vec<Container>>,
}

#[derive(Deserialize)]
struct Reference {
    namespace: String,
    name: String,
    uid: String,
}

#[derive(Deserialize)]
struct Container {
    name: String,
    #[serde(flatten)]
    figures: Figures,
}

#[derive(Deserialize)]
struct Figures {
    cpu: Option<Sample>,
    memory: Option<Sample>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Sample {
    time: Option<String>,
    usage_nano_cores: Option<u64>,
    working_set_bytes: Option<u64>,
}

async fn read(kubelet: &Kubelet) -> Option<Usage> {
    let body = kubelet.get("/stats/summary?only_cpu_and_memory=true").await;
    let body = body
        .inspect_err(|error| tracing::debug!(%error, "failed to read a kubelet's usage"))
        .ok()?;
    let summary: Summary = serde_json::from_slice(
        &Limited::new(body, MAX_SUMMARY_BYTES)
            .collect()
            .await
            .ok()?
            .to_bytes(),
    )
    .ok()?;
    let container = |Container { name, figures }| {
        Some(ContainerUsage {
            name,
            cpu_nanocores: figures.cpu?.usage_nano_cores?,
            memory_bytes: figures.memory?.working_set_bytes?,
        })
    };
    let pods = summary.pods.into_iter().flatten().filter_map(|pod| {
        let Reference {
            namespace,
            name,
            uid,
        } = pod.pod_ref;
        Some(PodUsage {
            namespace,
            name,
            uid,
            containers: pod
                .containers?
                .into_iter()
                .map(container)
                .collect::<Option<_>>()?,
        })
    });
    let cpu = summary.node.cpu?;
    Some(Usage {
        node_name: kubelet.node.clone(),
        time_ms: Time::parse(&cpu.time?)?.ms(),
        window_ms: WINDOW_MS,
        cpu_nanocores: cpu.usage_nano_cores?,
        memory_bytes: summary.node.memory?.working_set_bytes?,
        pods: pods.collect(),
    })
}
