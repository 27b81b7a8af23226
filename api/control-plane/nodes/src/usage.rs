//! The latest usage report of each session, and the gathering of all nodes' reports from the servers that hold them.
//!
//! Reports are never events. A session keeps one, in its encoded form, which is the smallest.

use super::Hub;
use agent_protocol::proto::Usage;
use apiserver::node_streams::UsageQuery;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use prost::Message;
use seams::{ByteStream, Peer, Refusal, RefusalCode};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The peers' method that streams the reports of a server's sessions, one in each piece.
pub const METHOD_USAGE: &str = "usage";

/// How often agents report, and autoscalers read: as metrics-server's manifest and kube-controller-manager have it.
pub(super) const DEFAULT_PERIOD_MS: u32 = 15_000;
/// Enough for some 2,000 containers. A larger report is dropped.
const MAX_REPORT_BYTES: usize = 256 << 10;
/// A report is served for this many periods, and at least for `MIN_LIFETIME`.
const LIFETIME_PERIODS: u32 = 4;
const MIN_LIFETIME: Duration = Duration::from_secs(10);
/// The reports that another server has not sent by then are left out.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Report {
    received: Instant,
    encoded: Bytes,
}

impl Hub {
    /// For tests and the simulation. Sessions that are already open keep their period.
    pub fn set_usage_period(&self, ms: NonZeroU32) {
        self.0.usage_period_ms.store(ms.get(), Ordering::Relaxed);
    }

    pub fn usage_period(&self) -> Duration {
        Duration::from_millis(self.0.usage_period_ms.load(Ordering::Relaxed).into())
    }

    pub(super) fn keep_usage(&self, node: &str, epoch: u64, mut usage: Usage) {
        usage.node_name = node.to_owned();
        if usage.encoded_len() > MAX_REPORT_BYTES {
            tracing::warn!(
                node,
                limit = MAX_REPORT_BYTES,
                "dropping a usage report that is too large"
            );
            return;
        }
        let report = Report {
            received: Instant::now(),
            encoded: usage.encode_to_vec().into(),
        };
        if let Some(held) = self
            .sessions()
            .get_mut(node)
            .filter(|held| held.epoch == epoch)
        {
            held.usage = Some(report);
        }
    }

    /// The newest report of each node, in the order of names. Nodes and servers that do not answer are left out.
    pub async fn gather_usage(&self, query: &UsageQuery) -> Vec<Usage> {
        let deadline = Instant::now() + PEER_TIMEOUT;
        let holders = self.other_holders(query);
        let asked = holders
            .iter()
            .map(|peer| self.usage_of_peer(peer, query, deadline));
        let kubelets = self.kubelets();
        let of_kubelets = kubelets
            .as_ref()
            .map(|it| it.usage(query, self.usage_period(), deadline));
        let (remote, of_kubelets) = futures::join!(
            join_all(asked),
            futures::future::OptionFuture::from(of_kubelets)
        );
        let remote = remote.into_iter().chain(of_kubelets).flatten();
        let local = seams::blocking(|| Vec::from_iter(self.usage_here(query.clone())));
        let mut newest: BTreeMap<String, Usage> = BTreeMap::new();
        for usage in local.into_iter().chain(remote) {
            if newest
                .get(&usage.node_name)
                .is_none_or(|known| known.time_ms < usage.time_ms)
            {
                newest.insert(usage.node_name.clone(), usage);
            }
        }
        newest.into_values().collect()
    }

    pub fn usage_for_peer(&self, body: &[u8]) -> Result<ByteStream, Refusal> {
        let query = serde_json::from_slice(body);
        let query = query.map_err(|error| Refusal::new(RefusalCode::Invalid, error.to_string()))?;
        let pieces = self
            .usage_here(query)
            .map(|usage| Ok(usage.encode_to_vec().into()));
        Ok(Box::pin(futures::stream::iter(pieces)))
    }

    /// Decodes each report when it is asked for, outside the lock of the sessions.
    fn usage_here(&self, query: UsageQuery) -> impl Iterator<Item = Usage> + Send + use<> {
        let lifetime = (self.usage_period() * LIFETIME_PERIODS).max(MIN_LIFETIME);
        let sessions = self.sessions();
        let wanted = sessions.iter().filter(|(node, _)| query.has_node(node));
        let reports = wanted.filter_map(|(_, held)| held.usage.as_ref());
        let fresh = reports.filter(|report| report.received.elapsed() < lifetime);
        let encoded = Vec::from_iter(fresh.map(|report| report.encoded.clone()));
        encoded.into_iter().filter_map(move |encoded| {
            let mut usage = Usage::decode(encoded).ok()?;
            usage.pods.retain(|pod| query.has_namespace(&pod.namespace));
            Some(usage)
        })
    }

    fn other_holders(&self, query: &UsageQuery) -> Vec<Peer> {
        let (view, status) = (self.replica().view(), self.replica().node().status());
        let open = view
            .sessions()
            .filter(|(node, session)| session.lost.is_none() && query.has_node(node));
        let holders = BTreeSet::from_iter(open.map(|(_, session)| &*session.server));
        let members = status.members.into_iter().map(|member| member.peer);
        let others = members.filter(|peer| peer.id != status.id);
        others
            .filter(|peer| holders.contains(peer.name.as_str()))
            .collect()
    }

    /// Empty for a server of a release without the method.
    async fn usage_of_peer(
        &self,
        peer: &Peer,
        query: &UsageQuery,
        deadline: Instant,
    ) -> Vec<Usage> {
        let body = serde_json::to_vec(query).unwrap_or_default();
        let mut reports = Vec::new();
        let read = async {
            let node = self.replica().node();
            let mut pieces = node
                .stream(peer, METHOD_USAGE, body.into(), PEER_TIMEOUT)
                .await
                .ok()?;
            while let Some(piece) = pieces.next().await {
                reports.push(Usage::decode(piece.ok()?).ok()?);
            }
            Some(())
        };
        if timeout_at(deadline, read).await != Ok(Some(())) {
            tracing::debug!(
                peer = peer.name,
                "failed to read the usage of a server's nodes"
            );
        }
        reports
    }
}
