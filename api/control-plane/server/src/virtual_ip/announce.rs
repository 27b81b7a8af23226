//! Tells the link which host has the virtual IP: by gratuitous ARP (RFC 5227), or an unsolicited neighbour advertisement (RFC 4861).

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn6, sendto,
    setsockopt, socket, sockopt,
};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6};
use std::os::fd::{AsRawFd, OwnedFd};

type Mac = [u8; 6];

const BROADCAST: Mac = [0xff; 6];
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// Receivers discard neighbour discovery messages with any other hop limit.
const HOP_LIMIT: i32 = 255;
const ARP_REQUEST: u8 = 1;
const ARP_REPLY: u8 = 2;

pub(super) struct Announcer {
    address: IpAddr,
    interface: String,
    socket: OwnedFd,
}

impl Announcer {
    pub fn open(address: IpAddr, interface: &str) -> io::Result<Self> {
        link_of(interface)?;
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket = if address.is_ipv4() {
            // Without a protocol, it receives nothing.
            socket(AddressFamily::Packet, SockType::Raw, flags, None)?
        } else {
            let icmp = SockProtocol::IcmpV6;
            let socket = socket(AddressFamily::Inet6, SockType::Raw, flags, icmp)?;
            setsockopt(&socket, sockopt::Ipv6MulticastHops, &HOP_LIMIT)?;
            socket
        };
        Ok(Self {
            address,
            interface: interface.to_owned(),
            socket,
        })
    }

    pub fn announce(&self) -> io::Result<()> {
        let (link, mac) = link_of(&self.interface)?;
        let (socket, flags) = (self.socket.as_raw_fd(), MsgFlags::empty());
        match self.address {
            // Some devices learn only from requests, and some only from replies.
            IpAddr::V4(address) => {
                for operation in [ARP_REQUEST, ARP_REPLY] {
                    sendto(socket, &arp_frame(operation, mac, address), &link, flags)?;
                }
            }
            IpAddr::V6(address) => {
                let to = SocketAddrV6::new(ALL_NODES, 0, 0, link.ifindex() as u32);
                let to = SockaddrIn6::from(to);
                sendto(socket, &advertisement(mac, address), &to, flags)?;
            }
        }
        Ok(())
    }
}

fn link_of(interface: &str) -> io::Result<(LinkAddr, Mac)> {
    let mut entries = getifaddrs()?.filter(|entry| entry.interface_name == interface);
    let link = entries.find_map(|entry| entry.address?.as_link_addr().copied());
    let link = link.filter(|link| link.hatype() == nix::libc::ARPHRD_ETHER);
    link.and_then(|link| Some((link, link.addr()?)))
        .ok_or_else(|| io::Error::other(format!("{interface} is not an Ethernet interface")))
}

fn arp_frame(operation: u8, mac: Mac, address: Ipv4Addr) -> Vec<u8> {
    let (ip, ether_type) = (address.octets(), [0x08, 0x06]);
    // Ethernet and IPv4, and the lengths of their addresses.
    let header = [0, 1, 0x08, 0x00, 6, 4, 0, operation];
    let target = if operation == ARP_REPLY { mac } else { [0; 6] };
    let parts: [&[u8]; 8] = [
        &BROADCAST,
        &mac,
        &ether_type,
        &header,
        &mac,
        &ip,
        &target,
        &ip,
    ];
    parts.concat()
}

/// The ICMPv6 message. The kernel fills in the checksum.
fn advertisement(mac: Mac, address: Ipv6Addr) -> Vec<u8> {
    // Type, code, checksum, and the flag that overrides a cached entry.
    let header = [136, 0, 0, 0, 0x20, 0, 0, 0];
    let target_link_layer_option = [2, 1];
    let parts: [&[u8]; 4] = [&header, &address.octets(), &target_link_layer_option, &mac];
    parts.concat()
}
