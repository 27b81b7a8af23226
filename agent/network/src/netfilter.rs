//! A blocking netfilter netlink socket, and the nftables requests for which `nft` is too slow.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;

use netlink_packet_core::{
    NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_REQUEST, NetlinkDeserializable, NetlinkHeader,
    NetlinkMessage, NetlinkPayload, NlasIterator,
};
use netlink_packet_netfilter::nftables::{
    ChainMessage, NfTablesMessage, RuleAttribute, RuleMessage, SetMessage, TableAttribute,
    TableMessage,
};
use netlink_packet_netfilter::none::ControlMessage;
use netlink_packet_netfilter::{
    NetfilterHeader, NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily,
    NetfilterSubsystem,
};
use netlink_sys::protocols::NETLINK_NETFILTER;
use netlink_sys::{Socket, SocketAddr};
use nix::sys::socket::{setsockopt, sockopt};
use nix::sys::time::TimeVal;

use crate::family::Family;
use crate::tables::{ListedTable, TableFamily};

/// The kernel's limit for one datagram of a dump is 32 kB.
const RECEIVE_BUFFER_BYTES: usize = 64 * 1024;
const RECEIVE_TIMEOUT_S: i64 = 10;
const NETFILTER_HEADER_BYTES: usize = 4;

// From linux/netfilter/nf_tables.h.
const NFTA_TABLE_NAME: u16 = 1;
const NFTA_TABLE_HANDLE: u16 = 4;
const NFTA_TABLE_OWNER: u16 = 7;
const NFTA_RULE_HANDLE: u16 = 3;
const NFTA_CHAIN_TABLE: u16 = 1;
const NFTA_CHAIN_NAME: u16 = 3;
const NFTA_SET_TABLE: u16 = 1;
const NFTA_SET_NAME: u16 = 2;

/// A message from the kernel. It is left undecoded, because it may describe another program's objects.
#[derive(Debug)]
pub struct Reply {
    pub message_type: u16,
    pub payload: Vec<u8>,
}

impl NetlinkDeserializable for Reply {
    type Error = Infallible;

    fn deserialize(header: &NetlinkHeader, payload: &[u8]) -> Result<Self, Infallible> {
        Ok(Self {
            message_type: header.message_type,
            payload: payload.to_vec(),
        })
    }
}

impl Reply {
    fn attribute(&self, kind: u16) -> Option<Vec<u8>> {
        let attributes = NlasIterator::new(self.payload.get(NETFILTER_HEADER_BYTES..)?);
        let found = attributes
            .map_while(Result::ok)
            .find(|attribute| attribute.kind() == kind)?;
        Some(found.value().to_vec())
    }

    fn string(&self, kind: u16) -> Option<String> {
        let value = self.attribute(kind)?;
        let text = value.split(|byte| *byte == 0).next()?;
        Some(String::from_utf8_lossy(text).into_owned())
    }

    fn handle(&self, kind: u16) -> Option<u64> {
        Some(u64::from_be_bytes(self.attribute(kind)?.try_into().ok()?))
    }

    /// `None` for a table of a family that the agent does not use.
    fn table(&self) -> Option<ListedTable> {
        let number = *self.payload.first()?;
        let mut families = TableFamily::ALL.into_iter();
        Some(ListedTable {
            family: families.find(|family| u8::from(family.protocol()) == number)?,
            name: self.string(NFTA_TABLE_NAME)?,
            handle: self.handle(NFTA_TABLE_HANDLE).unwrap_or_default(),
            has_owner: self.attribute(NFTA_TABLE_OWNER).is_some(),
        })
    }
}

/// The names of a table's chains and named sets.
#[derive(Default)]
pub struct Inventory {
    pub chains: BTreeSet<String>,
    pub sets: BTreeSet<String>,
}

pub struct Netlink {
    socket: Socket,
    /// Of the objects that requests name.
    family: NetfilterProtoFamily,
    buffer: Vec<u8>,
}

impl Netlink {
    pub fn of(family: Family) -> io::Result<Self> {
        Self::open(TableFamily::Ip(family).protocol())
    }

    pub fn open(family: NetfilterProtoFamily) -> io::Result<Self> {
        let mut socket = Socket::new(NETLINK_NETFILTER)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        // An error does not repeat the request.
        socket.set_cap_ack(true)?;
        setsockopt(
            &socket,
            sockopt::ReceiveTimeout,
            &TimeVal::new(RECEIVE_TIMEOUT_S, 0),
        )?;
        Ok(Self {
            socket,
            family,
            buffer: Vec::with_capacity(RECEIVE_BUFFER_BYTES),
        })
    }

    /// Calls `each` for every object that the request lists.
    pub fn dump(
        &mut self,
        request: impl Into<NetfilterMessageInner>,
        each: impl FnMut(Reply),
    ) -> io::Result<()> {
        self.exchange(&encode(of_family(self.family, request), NLM_F_DUMP), each)
    }

    /// Sends a request and waits for its acknowledgement.
    pub fn request(&mut self, request: impl Into<NetfilterMessageInner>) -> io::Result<()> {
        self.exchange(&encode(of_family(self.family, request), NLM_F_ACK), drop)
    }

    fn exchange(&mut self, request: &[u8], mut each: impl FnMut(Reply)) -> io::Result<()> {
        self.socket.send(request, 0)?;
        loop {
            self.buffer.clear();
            match self.socket.recv(&mut self.buffer, 0) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                received => received?,
            };
            let mut rest = &self.buffer[..];
            while !rest.is_empty() {
                let message =
                    NetlinkMessage::<Reply>::deserialize(rest).map_err(io::Error::other)?;
                let length = (message.header.length as usize).next_multiple_of(4);
                rest = rest.get(length..).unwrap_or_default();
                match message.payload {
                    NetlinkPayload::InnerMessage(reply) => each(reply),
                    NetlinkPayload::Error(error) if error.code.is_some() => {
                        return Err(error.to_io());
                    }
                    NetlinkPayload::Done(done) if done.code < 0 => {
                        return Err(io::Error::from_raw_os_error(-done.code));
                    }
                    NetlinkPayload::Error(_) | NetlinkPayload::Done(_) => return Ok(()),
                    _ => {}
                }
            }
        }
    }

    /// Empty if the table does not exist.
    pub fn inventory(&mut self, table: &str) -> io::Result<Inventory> {
        let mut inventory = Inventory::default();
        let chains = NfTablesMessage::GetChain(ChainMessage { attributes: vec![] });
        self.dump(chains, |chain| {
            if chain.string(NFTA_CHAIN_TABLE).as_deref() == Some(table) {
                inventory.chains.extend(chain.string(NFTA_CHAIN_NAME));
            }
        })?;
        let sets = NfTablesMessage::GetSet(SetMessage { attributes: vec![] });
        self.dump(sets, |set| {
            if set.string(NFTA_SET_TABLE).as_deref() == Some(table) {
                // An anonymous set, such as `__set0`, goes with its rule.
                let name = set.string(NFTA_SET_NAME);
                inventory
                    .sets
                    .extend(name.filter(|name| !name.starts_with("__")));
            }
        })?;
        Ok(inventory)
    }

    /// The tables of the socket's family, or of all families if that is `Unspec`.
    pub fn tables(&mut self) -> io::Result<Vec<ListedTable>> {
        let mut tables = Vec::new();
        let request = NfTablesMessage::GetTable(TableMessage { attributes: vec![] });
        self.dump(request, |reply| tables.extend(reply.table()))?;
        Ok(tables)
    }

    /// It is no error if the table exists.
    pub fn add_table(&mut self, name: &str) -> io::Result<()> {
        let attributes = vec![TableAttribute::Name(name.to_owned())];
        self.transaction(NfTablesMessage::NewTable(TableMessage { attributes }))
    }

    /// Empty if the table or the chain does not exist.
    pub fn rule_handles(&mut self, table: &str, chain: &str) -> io::Result<Vec<u64>> {
        let attributes = vec![
            RuleAttribute::Table(table.to_owned()),
            RuleAttribute::Chain(chain.to_owned()),
        ];
        let mut handles = Vec::new();
        let request = NfTablesMessage::GetRule(RuleMessage { attributes });
        self.dump(request, |rule| {
            handles.extend(rule.handle(NFTA_RULE_HANDLE))
        })?;
        Ok(handles)
    }

    /// Zero if the table or the chain does not exist.
    pub fn count_rules(&mut self, table: &str, chain: &str) -> io::Result<usize> {
        Ok(self.rule_handles(table, chain)?.len())
    }

    pub fn transaction(&mut self, message: NfTablesMessage) -> io::Result<()> {
        let subsystem = u8::from(NetfilterSubsystem::NfTables).into();
        let header = NetfilterHeader::new(NetfilterProtoFamily::Unspec, 0, subsystem);
        let control =
            |control: ControlMessage| encode(NetfilterMessage::new(header.clone(), control), 0);
        let batch = [
            control(ControlMessage::BatchBegin),
            encode(of_family(self.family, message), NLM_F_CREATE | NLM_F_ACK),
            control(ControlMessage::BatchEnd),
        ];
        self.exchange(&batch.concat(), drop)
    }
}

fn of_family(
    family: NetfilterProtoFamily,
    message: impl Into<NetfilterMessageInner>,
) -> NetfilterMessage {
    NetfilterMessage::new(NetfilterHeader::new(family, 0, 0), message)
}

fn encode(message: NetfilterMessage, flags: u16) -> Vec<u8> {
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST | flags;
    let mut message = NetlinkMessage::new(header, NetlinkPayload::from(message));
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    bytes
}
