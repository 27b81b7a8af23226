//! Keeps upstream replies for their TTL, and negative ones by their SOA record (RFC 2308).

use std::num::NonZeroUsize;

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{RData, Record};
use lru::LruCache;
use tokio::time::Instant;

use crate::wire::MAX_UDP_PAYLOAD;

const MAX_ENTRIES: NonZeroUsize = NonZeroUsize::new(2048).expect("it is not zero");

/// The question, and whether it came with EDNS.
type Key = (Query, bool);

pub(super) struct Cache {
    max_s: u32,
    entries: LruCache<Key, Entry>,
}

struct Entry {
    reply: Box<[u8]>,
    received: Instant,
    ttl_s: u32,
}

/// None for a client that validates signatures or wants no recursion, because it gets other replies.
fn key(query: &Message) -> Option<Key> {
    let is_plain = query.recursion_desired
        && !query.checking_disabled
        && query.edns.as_ref().is_none_or(|it| !it.flags().dnssec_ok);
    Some((
        query.queries.first().filter(|_| is_plain)?.clone(),
        query.edns.is_some(),
    ))
}

fn records(reply: &mut Message) -> impl Iterator<Item = &mut Record> {
    [
        &mut reply.answers,
        &mut reply.authorities,
        &mut reply.additionals,
    ]
    .into_iter()
    .flatten()
}

impl Cache {
    pub fn new(max_s: u32) -> Self {
        Self {
            max_s,
            entries: LruCache::new(MAX_ENTRIES),
        }
    }

    pub fn clear(&mut self) {
        self.entries.clear();
    }

    pub fn get(&mut self, query: &Message, now: Instant) -> Option<Vec<u8>> {
        let entry = self.entries.get(&key(query)?)?;
        let age_s = u32::try_from((now - entry.received).as_secs())
            .ok()
            .filter(|it| *it < entry.ttl_s)?;
        let mut reply = Message::from_vec(&entry.reply).ok()?;
        records(&mut reply).for_each(|it| it.ttl -= age_s);
        // Some clients check the case of the name.
        reply.queries.clone_from(&query.queries);
        reply.metadata.authentic_data &= query.authentic_data;
        reply.to_vec().ok()
    }

    pub fn put(&mut self, query: &Message, reply: &[u8], received: Instant) {
        if let Some(key) = key(query)
            && let Some(ttl_s @ 1..) = ttl_s(reply).map(|it| it.min(self.max_s))
        {
            self.entries.put(
                key,
                Entry {
                    reply: reply.into(),
                    received,
                    ttl_s,
                },
            );
        }
    }
}

fn ttl_s(bytes: &[u8]) -> Option<u32> {
    let mut reply = Message::from_vec(bytes)
        .ok()
        .filter(|it| !it.truncation && bytes.len() <= MAX_UDP_PAYLOAD.into())?;
    let negative = reply.authorities.iter().find_map(|it| match &it.data {
        RData::SOA(soa) => Some(soa.minimum),
        _ => None,
    });
    let limit = match reply.response_code {
        ResponseCode::NoError if !reply.answers.is_empty() => negative.unwrap_or(u32::MAX),
        ResponseCode::NoError | ResponseCode::NXDomain => negative?,
        _ => return None,
    };
    records(&mut reply).map(|it| it.ttl.min(limit)).min()
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;
    use std::time::Duration;

    use hickory_proto::rr::Name;
    use hickory_proto::rr::rdata::SOA;

    use super::*;
    use crate::objects::query;

    #[test]
    fn a_reply_is_kept_for_the_least_of_its_limits() {
        use ResponseCode::{NXDomain, NoError, ServFail};
        // The code, the answer's TTL, the SOA's minimum, and the TTLs that are served after 0, 9 and 30 seconds.
        for (code, answer, minimum, expected) in [
            (NoError, Some(300), None, vec![300, 291]),
            (NoError, Some(9), None, vec![9]),
            (NoError, Some(0), None, vec![]),
            (NXDomain, None, Some(5), vec![60]),
            (NXDomain, None, None, vec![]),
            (ServFail, None, Some(5), vec![]),
        ] {
            let (mut cache, asked, start) = (Cache::new(30), query("A www.test"), Instant::now());
            let mut reply = asked.clone().into_response();
            reply.metadata.response_code = code;
            reply.answers.extend(answer.map(|ttl| {
                Record::from_rdata(Name::root(), ttl, IpAddr::from([192, 0, 2, 1]).into())
            }));
            reply.authorities.extend(minimum.map(|it| {
                Record::from_rdata(
                    Name::root(),
                    60,
                    RData::SOA(SOA::new(Name::root(), Name::root(), 1, 1, 1, 1, it)),
                )
            }));
            cache.put(&asked, &reply.to_vec().unwrap(), start);
            assert_eq!(cache.get(&query("AAAA www.test"), start), None);
            let served = [0, 9, 30]
                .into_iter()
                .filter_map(|age| cache.get(&asked, start + Duration::from_secs(age)));
            assert_eq!(
                Vec::from_iter(served.map(|it| {
                    records(&mut Message::from_vec(&it).unwrap())
                        .next()
                        .unwrap()
                        .ttl
                })),
                expected
            );
        }
    }
}
