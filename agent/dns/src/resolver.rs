//! Turns a request into a response: checks it, looks the name up in the zone, follows aliases, and forwards other names.

use std::net::IpAddr;
use std::sync::{PoisonError, RwLock};

use agent_network::cluster::Cluster;
use hickory_proto::op::{
    Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode,
};
use hickory_proto::rr::rdata::CNAME;
use hickory_proto::rr::{DNSClass, Name, RData, RecordType};
use hickory_proto::serialize::binary::BinDecodable;
use rand::seq::SliceRandom;

use crate::forwarder::Forwarder;
use crate::wire::{self, MAX_UDP_PAYLOAD, Transport};
use crate::zone::{Lookup, Zone, record};

/// The longest chain of ExternalName Services that is followed.
const MAX_ALIASES: usize = 8;

pub(crate) struct Resolver {
    zone: RwLock<Zone>,
    pub forwarder: Forwarder,
}

pub(crate) enum Step {
    Ignore,
    Respond(Vec<u8>),
    /// To be passed to [`Resolver::forward`].
    Forward(Box<Pending>),
}

/// A request that needs an upstream server.
pub(crate) struct Pending {
    request: Message,
    /// Has the aliases that led to `question`.
    response: Message,
    question: Query,
    max_len: u16,
}

impl Resolver {
    pub fn new(zone: Zone, forwarder: Forwarder) -> Self {
        Self {
            zone: RwLock::new(zone),
            forwarder,
        }
    }

    pub fn update(&self, cluster: Cluster) {
        let mut zone = self.zone.write().unwrap_or_else(PoisonError::into_inner);
        zone.update(cluster);
    }

    /// Does everything that needs no I/O.
    pub fn handle(&self, bytes: &[u8], transport: Transport) -> Step {
        let respond = |bytes: Option<Vec<u8>>| bytes.map_or(Step::Ignore, Step::Respond);
        // Responding to a response could start an endless exchange between two servers.
        let header = match Header::from_bytes(bytes) {
            Ok(header) if header.message_type == MessageType::Query => header,
            _ => return Step::Ignore,
        };
        let Ok(request) = Message::from_vec(bytes) else {
            let response = Message::error_msg(header.id, header.op_code, ResponseCode::FormErr);
            return respond(response.to_vec().ok());
        };
        let max_len = transport.max_response_len(&request);
        let mut response = empty_response(&request);
        match question_of(&request) {
            Err(code) => response.metadata.response_code = code,
            Ok(question) => {
                let zone = self.zone.read().unwrap_or_else(PoisonError::into_inner);
                if let Some(name) = answer(&zone, question, &mut response) {
                    return Step::Forward(Box::new(Pending {
                        question: Query::query(name, question.query_type),
                        request,
                        response,
                        max_len,
                    }));
                }
            }
        }
        respond(wire::encode(response, max_len))
    }

    pub async fn forward(&self, pending: Box<Pending>, client: IpAddr) -> Option<Vec<u8>> {
        let Pending {
            request,
            mut response,
            question,
            max_len,
        } = *pending;
        let mut query = Message::query();
        query.metadata = request.metadata;
        query.queries.push(question);
        query.edns = response.edns.clone();
        let mut reply = self.forwarder.ask(query, client).await;

        let aliased = !response.answers.is_empty();
        if let Some(mut bytes) = reply.take_if(|bytes| !aliased && bytes.len() <= max_len.into()) {
            // Relayed without decoding, so that records of any type arrive unchanged.
            let id = bytes.first_chunk_mut()?;
            *id = request.id.to_be_bytes();
            return Some(bytes);
        }
        match reply.map(|bytes| Message::from_vec(&bytes)) {
            Some(Ok(reply)) => {
                response.metadata.response_code = reply.response_code;
                response.metadata.truncation = reply.truncation;
                response.answers.extend(reply.answers);
                response.authorities = reply.authorities;
                response.additionals = reply.additionals;
            }
            _ => response.metadata.response_code = ResponseCode::ServFail,
        }
        wire::encode(response, max_len)
    }
}

fn empty_response(request: &Message) -> Message {
    let mut response = Message::response(request.id, request.op_code);
    response.metadata = Metadata::response_from_request(request);
    response.metadata.recursion_available = true;
    response.queries.extend(request.queries.first().cloned());
    response.edns = request.edns.as_ref().map(|asked| {
        let mut edns = Edns::new();
        edns.set_max_payload(MAX_UDP_PAYLOAD);
        edns.set_dnssec_ok(asked.flags().dnssec_ok);
        edns
    });
    response
}

fn question_of(request: &Message) -> Result<&Query, ResponseCode> {
    if request.op_code != OpCode::Query {
        return Err(ResponseCode::NotImp);
    }
    if request.version() != 0 {
        return Err(ResponseCode::BADVERS);
    }
    let [question] = &request.queries[..] else {
        return Err(ResponseCode::FormErr);
    };
    let is_transfer = matches!(question.query_type, RecordType::AXFR | RecordType::IXFR);
    if is_transfer || question.query_class != DNSClass::IN {
        return Err(ResponseCode::Refused);
    }
    Ok(question)
}

/// Fills `response` from the zone. Returns the name to ask upstream, if the question or an alias leads out of the cluster.
fn answer(zone: &Zone, question: &Query, response: &mut Message) -> Option<Name> {
    let wanted = question.query_type;
    let mut name = question.name.clone();
    for _ in 0..=MAX_ALIASES {
        match zone.lookup(&name, wanted) {
            Lookup::Outside => return Some(name),
            Lookup::NotReady => break,
            Lookup::NxDomain => {
                response.metadata.response_code = ResponseCode::NXDomain;
                response.authorities.extend(zone.soa_for(&name));
            }
            Lookup::Found(records) if records.answers.is_empty() => {
                response.authorities.extend(zone.soa_for(&name));
            }
            Lookup::Found(mut records) => {
                records.answers.shuffle(&mut rand::rng());
                let answers = records.answers.into_iter();
                let answers = answers.map(|data| record(name.clone(), data));
                response.answers.extend(answers);
                response.additionals = records.additionals;
            }
            Lookup::Alias(target) => {
                let alias = RData::CNAME(CNAME(target.clone()));
                response.answers.push(record(name, alias));
                name = target;
                if !matches!(wanted, RecordType::CNAME | RecordType::ANY) {
                    response.metadata.authoritative = true;
                    continue;
                }
            }
        }
        response.metadata.authoritative = true;
        return None;
    }
    response.answers.clear();
    response.metadata.authoritative = false;
    response.metadata.response_code = ResponseCode::ServFail;
    None
}
