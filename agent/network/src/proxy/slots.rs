//! Fills the `endpoints` maps by netlink, because `nft` is too slow for many elements.

use std::io;
use std::net::{IpAddr, SocketAddr};

use netlink_packet_netfilter::nftables::{
    DataAttribute, ListAttribute, NfTablesMessage, SetElementAttribute, SetElementList,
    SetElementMessage,
};

use super::layout;
use super::rules::Slot;
use crate::netfilter::Netlink;

/// An element takes up to 64 bytes, and the list of them is one attribute of at most 64 kB.
const SLOTS_PER_MESSAGE: usize = 1_000;

/// Adds elements to the `endpoints` maps, in many transactions.
pub fn add<'a>(
    netlink: &mut Netlink,
    table: &str,
    generation: u32,
    slots: impl Iterator<Item = &'a Slot> + Clone,
) -> io::Result<()> {
    for protocol in layout::PROTOCOLS {
        let slots = slots.clone().filter(|slot| slot.protocol == protocol);
        let mut elements = slots.map(slot_element).peekable();
        while elements.peek().is_some() {
            let attributes = vec![
                SetElementList::Table(table.to_owned()),
                SetElementList::Set(layout::endpoints_map(protocol, generation)),
                SetElementList::Elements(elements.by_ref().take(SLOTS_PER_MESSAGE).collect()),
            ];
            netlink.transaction(NfTablesMessage::NewSetElement(SetElementMessage {
                attributes,
            }))?;
        }
    }
    Ok(())
}

/// Each field of a concatenation is padded to four bytes. `numgen` yields the host's byte order.
fn slot_element(slot: &Slot) -> ListAttribute<SetElementAttribute> {
    let padded = |address: SocketAddr| {
        let octets = match address.ip() {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        [&octets[..], &address.port().to_be_bytes(), &[0; 2]].concat()
    };
    let mut key = padded(slot.service);
    key.extend(slot.index.to_ne_bytes());
    ListAttribute::Element(vec![
        SetElementAttribute::Key(DataAttribute::Value(key)),
        SetElementAttribute::Data(DataAttribute::Value(padded(slot.endpoint))),
    ])
}
