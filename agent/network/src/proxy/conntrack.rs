//! Deletes the conntrack entries of UDP flows that no longer lead to an endpoint of their Service.
//!
//! Only a flow's first packet passes the NAT rules. A UDP client that keeps sending from one port would otherwise stay with a deleted
//! endpoint, or with no endpoint if it started before the Service existed.

pub mod handshakes;

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use netlink_packet_core::{DefaultNla, Emitable, NLA_F_NESTED, Nla, ParseableParametrized};
use netlink_packet_netfilter::conntrack::{
    self, ConntrackAttribute, ConntrackMessage, ConntrackMessageType, IPTuple, ProtoTuple, Tuple,
};
use netlink_packet_netfilter::{NetfilterMessage, NetfilterMessageInner};
use tokio::sync::watch;

use super::ruleset::UdpTargets;
use super::service::Frontend;
use super::{blocking, host};
use crate::cluster::Protocol;
use crate::family::Family;
use crate::netfilter::{Netlink, Reply};

/// Between two passes, each of which makes the kernel walk its whole conntrack table.
const PAUSE: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_secs(5);

// From linux/netfilter/nfnetlink_conntrack.h and the kernel's nf_internals.h.
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_ID: u16 = 12;
const CTA_ZONE: u16 = 18;
const CTA_FILTER: u16 = 25;
const CTA_FILTER_ORIG_FLAGS: u16 = 1;
const FILTER_BY_PROTOCOL: u32 = 1 << 3;

/// Makes a pass for each new value of `targets`, which must be sent after the rules were written.
pub async fn run(family: Family, mut targets: watch::Receiver<UdpTargets>) {
    let mut cleaned = UdpTargets::new();
    while targets.changed().await.is_ok() {
        let current = targets.borrow_and_update().clone();
        let (before, now) = (cleaned.clone(), current.clone());
        match blocking(move || delete_stale(family, &before, &now)).await {
            Ok(()) => {
                cleaned = current;
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => {
                tracing::warn!(%error, "failed to delete stale UDP conntrack entries; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
                targets.mark_changed();
            }
        }
    }
}

fn delete_stale(family: Family, before: &UdpTargets, now: &UdpTargets) -> io::Result<()> {
    if before.is_empty() && now.is_empty() {
        return Ok(());
    }
    let local = host::local_addresses()?.into_iter();
    let local = local.map(|(address, _)| address).collect();
    let mut netlink = Netlink::of(family)?;
    let mut stale = Vec::new();
    netlink.dump(list_flows(conntrack::Protocol::Udp, Vec::new()), |reply| {
        let flow = Flow::parse(&reply, conntrack::Protocol::Udp);
        stale
            .extend(flow.filter(|flow| is_stale(flow.destination, flow.peer, before, now, &local)));
    })?;
    delete(&mut netlink, stale)
}

fn delete(netlink: &mut Netlink, flows: Vec<Flow>) -> io::Result<()> {
    for flow in flows {
        match netlink.request(ConntrackMessage::Delete(flow.identity)) {
            // It has expired in the meantime.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            deleted => deleted?,
        }
    }
    Ok(())
}

/// Whether a flow that was sent to `destination` and leads to `peer` must pass the rules again.
pub fn is_stale(
    destination: SocketAddr,
    peer: SocketAddr,
    before: &UdpTargets,
    now: &UdpTargets,
    local_addresses: &BTreeSet<IpAddr>,
) -> bool {
    let frontend = |address| Frontend {
        address,
        protocol: Protocol::Udp,
        port: destination.port(),
    };
    let node_port = local_addresses
        .contains(&destination.ip())
        .then(|| frontend(None));
    let frontends = [Some(frontend(Some(destination.ip()))), node_port];
    let mut frontends = frontends.iter().flatten();
    let translated = peer != destination;
    match frontends.clone().find_map(|frontend| now.get(frontend)) {
        Some(serving) if !serving.is_empty() => serving.binary_search(&peer).is_err(),
        Some(_) => translated,
        None => translated && frontends.any(|frontend| before.contains_key(frontend)),
    }
}

/// Linux before 5.8 ignores the filter and lists all protocols.
fn list_flows(protocol: conntrack::Protocol, mut attributes: Vec<DefaultNla>) -> ConntrackMessage {
    // The crate has no attribute for the filter, and `ConntrackAttribute::Other` drops the flag that the kernel requires on it.
    fn nested(kind: u16, inner: impl Emitable) -> DefaultNla {
        let mut value = vec![0; inner.buffer_len()];
        inner.emit(&mut value);
        DefaultNla::new(kind | NLA_F_NESTED, value)
    }
    let tuple = Tuple::Proto(vec![ProtoTuple::Protocol(protocol)]);
    let flags = DefaultNla::new(
        CTA_FILTER_ORIG_FLAGS,
        FILTER_BY_PROTOCOL.to_ne_bytes().to_vec(),
    );
    attributes.extend([nested(CTA_TUPLE_ORIG, tuple), nested(CTA_FILTER, flags)]);
    ConntrackMessage::Other {
        message_type: ConntrackMessageType::Get.into(),
        attributes,
    }
}

struct Flow {
    client: SocketAddr,
    is_answered: bool,
    /// What the client sent to.
    destination: SocketAddr,
    /// Where replies come from.
    peer: SocketAddr,
    /// Always has the original tuple: a deletion without one would empty the whole table.
    identity: Vec<ConntrackAttribute>,
}

impl Flow {
    /// `None` for a flow of another protocol.
    fn parse(reply: &Reply, protocol: conntrack::Protocol) -> Option<Self> {
        let message = NetfilterMessage::parse_with_param(&reply.payload[..], reply.message_type);
        let NetfilterMessageInner::Conntrack(ConntrackMessage::New(mut attributes)) =
            message.ok()?.inner
        else {
            return None;
        };
        let mut original = None;
        let mut peer = None;
        let mut is_answered = true;
        attributes.retain(|attribute| match attribute {
            ConntrackAttribute::CtaTupleOrig(tuple) => {
                original = ends(tuple, protocol);
                true
            }
            ConntrackAttribute::CtaTupleReply(tuple) => {
                peer = ends(tuple, protocol).map(|(source, _)| source);
                false
            }
            ConntrackAttribute::CtaStatus(status) => {
                is_answered = status.contains(conntrack::Status::SeenReply);
                false
            }
            other => [CTA_ID, CTA_ZONE].contains(&other.kind()),
        });
        let (client, destination) = original?;
        Some(Self {
            client,
            is_answered,
            destination,
            peer: peer?,
            identity: attributes,
        })
    }
}

/// The source and the destination.
fn ends(tuple: &[Tuple], protocol: conntrack::Protocol) -> Option<(SocketAddr, SocketAddr)> {
    let (mut addresses, mut ports, mut matches) = ([None; 2], [None; 2], false);
    for part in tuple {
        match part {
            Tuple::Ip(fields) => {
                for field in fields {
                    match field {
                        IPTuple::SourceAddress(ip) => addresses[0] = Some(*ip),
                        IPTuple::DestinationAddress(ip) => addresses[1] = Some(*ip),
                        _ => {}
                    }
                }
            }
            Tuple::Proto(fields) => {
                for field in fields {
                    match field {
                        ProtoTuple::Protocol(own) => matches = *own == protocol,
                        ProtoTuple::SourcePort(port) => ports[0] = Some(*port),
                        ProtoTuple::DestinationPort(port) => ports[1] = Some(*port),
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
    let side = |side: usize| Some(SocketAddr::new(addresses[side]?, ports[side]?));
    side(0).zip(side(1)).filter(|_| matches)
}
