//! Deletes the conntrack entries of TCP handshakes that got no answer, after the rules have changed.
//!
//! Such an entry lasts two minutes. A new connection from the same port would follow it to an endpoint that is gone, or leave the node
//! without the translation that a flush had removed.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use ipnet::IpNet;
use netlink_packet_core::DefaultNla;
use netlink_packet_netfilter::conntrack::{Protocol, Status};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::{Family, Flow, Netlink, blocking, delete, list_flows};

/// A handshake that is younger may be about to succeed.
const MIN_AGE: Duration = Duration::from_secs(1);
/// A listing is followed by a pause of this many times its duration, because Linux before 5.15 lists answered flows too.
const PAUSE_FACTOR: u32 = 20;
const CTA_STATUS: u16 = 3;
const CTA_STATUS_MASK: u16 = 26;

/// `changes` gets the node's pod CIDRs after each write that may have outdated an entry.
pub async fn run(family: Family, mut changes: watch::Receiver<Vec<IpNet>>) {
    while changes.changed().await.is_ok() {
        let pod_cidrs = changes.borrow_and_update().clone();
        if let Err(error) = sweep(family, &pod_cidrs).await {
            tracing::warn!(%error, "failed to delete the conntrack entries of unanswered connections");
        }
    }
}

async fn sweep(family: Family, pod_cidrs: &[IpNet]) -> io::Result<()> {
    let begin = Instant::now();
    let mut flows = blocking(move || unanswered(family)).await?;
    flows.retain(|flow| {
        flow.peer != flow.destination
            || pod_cidrs
                .iter()
                .any(|cidr| cidr.contains(&flow.client.ip()))
    });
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
