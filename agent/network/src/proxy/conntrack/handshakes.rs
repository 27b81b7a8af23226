//! Deletes the conntrack entries of TCP handshakes that got no answer, after their endpoint was removed or the rules were flushed.
//!
//! Such an entry lasts two minutes. A new connection from the same port would follow it to an endpoint that is gone, or leave the node
//! without the translation that a flush had removed. Other handshakes are left alone, because they may only be slow.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use ipnet::IpNet;
use netlink_packet_core::DefaultNla;
use netlink_packet_netfilter::conntrack::{Protocol, Status};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{Family, Flow, Netlink, blocking, delete, list_flows};
use crate::cluster::{self, Cluster, ObjectName};
use crate::proxy::service::{self, Endpoints};

/// A handshake that is younger may be about to succeed.
const MIN_AGE: Duration = Duration::from_secs(1);
/// A listing is followed by a pause of this many times its duration, because Linux before 5.15 lists answered flows too.
const PAUSE_FACTOR: u32 = 20;
/// With more removed endpoints waiting for one sweep, it takes the handshakes to all endpoints.
const MAX_PENDING_ENDPOINTS: usize = 100_000;
const CTA_STATUS: u16 = 3;
const CTA_STATUS_MASK: u16 = 26;

/// The handshakes that the next sweep deletes.
#[derive(Default)]
struct Outdated {
    to_endpoints: BTreeSet<SocketAddr>,
    to_any_endpoint: bool,
    /// Those from these ranges, whatever their destination.
    from_pods: BTreeSet<IpNet>,
}

impl Outdated {
    fn covers(&self, flow: &Flow) -> bool {
        let is_translated = flow.peer != flow.destination;
        if is_translated && (self.to_any_endpoint || self.to_endpoints.contains(&flow.peer)) {
            return true;
        }

        let mut ranges = self.from_pods.iter();
        ranges.any(|range| range.contains(&flow.client.ip()))
    }
}

/// Sweeps in the background until it is dropped. Call its methods after the rules were written.
pub struct Sweeper {
    pending: watch::Sender<Outdated>,
    _task: AbortOnDropHandle<()>,
}

impl Sweeper {
    pub fn spawn(family: Family) -> Self {
        let (pending, changes) = watch::channel(Outdated::default());
        let sweeping = tasks::finite("handshakes", run(family, pending.clone(), changes));
        Self {
            pending,
            _task: AbortOnDropHandle::new(tokio::spawn(sweeping)),
        }
    }

    /// Sweeps the handshakes that a Service has sent to one of these endpoints.
    pub fn sweep_endpoints(&self, removed: BTreeSet<SocketAddr>) {
        if removed.is_empty() {
            return;
        }

        self.pending.send_modify(|pending| {
            pending.to_endpoints.extend(removed);
            if pending.to_endpoints.len() > MAX_PENDING_ENDPOINTS {
                pending.to_endpoints.clear();
                pending.to_any_endpoint = true;
            }
        });
    }

    /// Sweeps all handshakes to Services and from the node's pods.
    pub fn sweep_all(&self, pod_cidrs: &[IpNet]) {
        self.pending.send_modify(|pending| {
            pending.to_any_endpoint = true;
            pending.from_pods.extend(pod_cidrs);
        });
    }
}

/// The TCP endpoints that served one of the `changed` Services in `before`, and no longer do in `now`.
pub fn removed_endpoints(
    before: &Cluster,
    now: &Cluster,
    changed: &BTreeSet<ObjectName>,
    family: Family,
) -> BTreeSet<SocketAddr> {
    let mut removed = BTreeSet::new();
    for name in changed {
        let remaining = tcp_endpoints(now, name, family);
        removed.extend(tcp_endpoints(before, name, family).difference(&remaining));
    }
    removed
}

fn tcp_endpoints(cluster: &Cluster, name: &ObjectName, family: Family) -> BTreeSet<SocketAddr> {
    let Some((service, _)) = service::proxied(cluster, name, family) else {
        return BTreeSet::new();
    };

    service::ports(service)
        .take(service::max_ports(cluster, name, service))
        .filter(|port| port.protocol == cluster::Protocol::Tcp)
        .flat_map(|port| Endpoints::of(cluster, name, port, family).serving())
        .collect()
}

async fn run(
    family: Family,
    pending: watch::Sender<Outdated>,
    mut changes: watch::Receiver<Outdated>,
) {
    while changes.changed().await.is_ok() {
        let mut outdated = Outdated::default();
        // Taking the work is no change that should start another sweep.
        pending.send_if_modified(|pending| {
            outdated = std::mem::take(pending);
            false
        });

        if let Err(error) = sweep(family, outdated).await {
            tracing::warn!(%error, "failed to delete the conntrack entries of unanswered connections");
        }
    }
}

async fn sweep(family: Family, outdated: Outdated) -> io::Result<()> {
    let begin = Instant::now();
    let mut flows = blocking(move || unanswered(family)).await?;
    flows.retain(|flow| outdated.covers(flow));

    sleep(MIN_AGE.max(begin.elapsed() * PAUSE_FACTOR)).await;
    if flows.is_empty() {
        return Ok(());
    }
    blocking(move || {
        let still = BTreeSet::from_iter(
            unanswered(family)?
                .iter()
                .map(|flow| (flow.client, flow.destination)),
        );
        flows.retain(|flow| still.contains(&(flow.client, flow.destination)));
        delete(&mut Netlink::of(family)?, flows)
    })
    .await
}

fn unanswered(family: Family) -> io::Result<Vec<Flow>> {
    let filter = [(CTA_STATUS, 0), (CTA_STATUS_MASK, Status::SeenReply.bits())];
    let filter = filter.map(|(kind, bits)| DefaultNla::new(kind, bits.to_be_bytes().into()));
    let mut flows = Vec::new();
    Netlink::of(family)?.dump(list_flows(Protocol::Tcp, filter.into()), |reply| {
        flows.extend(Flow::parse(&reply, Protocol::Tcp).filter(|flow| !flow.is_answered));
    })?;
    Ok(flows)
}
