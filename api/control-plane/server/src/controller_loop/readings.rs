//! The leader's collector for autoscalers: each period it gathers the nodes' usage and the adapters' metrics, and proposes the readings that
//! `reconcilers::autoscaler` finds worth storing. It runs beside the rounds, and not at all in a cluster without autoscalers.

use super::adapter_metrics;
use agent_protocol::proto;
use apiserver::Api;
use apiserver::node_streams::UsageQuery;
use eventstore::{Actor, Cause, Time};
use futures::StreamExt;
use nodes::Hub;
use reconcilers::autoscaler::{self, ContainerUsage, PodUsage, ReadingWrite, Usage};
use reconcilers::{ServedKind, World, resource};
use replica::{Draft, Replica};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

const MAX_PROPOSALS_IN_FLIGHT: usize = 64;
/// For all proposals of one pass.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Collector {
    hub: Hub,
    api: Api,
    next: Instant,
    pass: Option<AbortOnDropHandle<()>>,
}

impl Collector {
    pub fn new(hub: Hub, api: Api) -> Self {
        Self {
            hub,
            api,
            next: Instant::now(),
            pass: None,
        }
    }

    /// Starts a pass if one is due. Call it only while leading; a pass that outlives the term is harmless, because of its expectations.
    pub fn poll(&mut self, world: &World, kinds: &[ServedKind]) {
        if Instant::now() < self.next || self.pass.as_ref().is_some_and(|pass| !pass.is_finished())
        {
            return;
        }
        let mut autoscalers = world.list(resource::HORIZONTAL_POD_AUTOSCALERS, None);
        if autoscalers.next().is_some() || world.readings().next().is_some() {
            self.next = Instant::now() + self.hub.usage_period();
            let pass = pass(
                self.hub.clone(),
                self.api.clone(),
                world.clone(),
                kinds.to_vec(),
            );
            self.pass = Some(AbortOnDropHandle::new(tokio::spawn(tasks::finite(
                "autoscaler-readings",
                pass,
            ))));
        }
    }
}

async fn pass(hub: Hub, api: Api, world: World, kinds: Vec<ServedKind>) {
    let namespaces = autoscaler::namespaces(&world);
    let query = UsageQuery {
        node: None,
        namespaces: Some(namespaces.iter().map(ToString::to_string).collect()),
    };
    let queries = seams::blocking(|| autoscaler::queries(&world, &kinds));
    let answers = adapter_metrics::fetch(api.aggregator(), queries).await;
    let (reports, replica) = (hub.gather_usage(&query).await, hub.replica());
    let writes = seams::blocking(|| {
        autoscaler::collect(
            &world,
            &kinds,
            &by_pod(reports),
            &answers,
            super::term::now_in(&world, replica),
        )
    });
    drop(world);
    let deadline = Instant::now() + PROPOSE_TIMEOUT;
    futures::stream::iter(writes)
        .for_each_concurrent(MAX_PROPOSALS_IN_FLIGHT, |write| {
            store(replica, write, deadline)
        })
        .await;
}

fn by_pod(reports: Vec<proto::Usage>) -> Usage {
    let container = |one: proto::ContainerUsage| ContainerUsage {
        name: one.name,
        cpu_nanocores: one.cpu_nanocores,
        memory_bytes: one.memory_bytes,
    };
    let mut usage = Usage::new();
    for report in reports {
        for pod in report.pods {
            let Ok(uid) = pod.uid.parse() else { continue };
            let of_pod = PodUsage {
                time: Time::from_ms(report.time_ms),
                window_ms: report.window_ms.into(),
                containers: pod.containers.into_iter().map(container).collect(),
            };
            usage.insert((report.node_name.as_str().into(), uid), of_pod);
        }
    }
    usage
}

/// A reading that fails is not retried, because the next pass takes a newer one.
async fn store(replica: &Replica, write: ReadingWrite, deadline: Instant) {
    let actor = Actor::Server {
        name: replica.name().into(),
    };
    let mut request = replica.request(actor, Cause::default());
    let draft = Draft::objects(write.intent, write.expectations, vec![write.change]);
    if let Err(error) = replica.propose(&mut request, draft, deadline).await {
        tracing::debug!(%error, "failed to store an autoscaler's reading");
    }
}
