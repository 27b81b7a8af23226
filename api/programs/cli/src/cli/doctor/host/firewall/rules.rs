//! Follows the first packet of a connection through chains of rules, where a rule may also match only some senders.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

/// The kernel's limit for nested jumps.
const MAX_DEPTH: usize = 16;

/// The first packet of a new connection to this host, from an unknown sender.
pub struct Packet<'a> {
    pub protocol: &'a str,
    pub port: u16,
    pub interface: &'a str,
    pub is_ipv6: bool,
    /// None: an unknown unicast address.
    pub destination: Option<IpAddr>,
}

/// Whether a condition holds. None: for some senders only, or unknown.
pub type Match = Option<bool>;

pub fn all(conditions: impl IntoIterator<Item = Match>) -> Match {
    any(conditions.into_iter().map(|it| it.map(|holds| !holds))).map(|fails| !fails)
}

pub fn any(conditions: impl IntoIterator<Item = Match>) -> Match {
    let mut result = Some(false);
    for condition in conditions {
        match condition {
            Some(true) => return Some(true),
            Some(false) => {}
            None => result = None,
        }
    }
    result
}

fn network(text: &str) -> Option<IpNet> {
    let single = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(single)
}

impl Packet<'_> {
    /// A pattern that ends in `wildcard` matches a prefix.
    pub fn arrives_on(&self, pattern: &str, wildcard: char) -> Match {
        // The pod bridge's real name is unknown.
        let is_bridge = |name: &str| name.starts_with("reckon");
        match pattern.strip_suffix(wildcard) {
            Some(prefix) => Some(self.interface.starts_with(prefix)),
            None if is_bridge(pattern) && is_bridge(self.interface) => None,
            None => Some(self.interface == pattern),
        }
    }

    pub fn comes_from(&self, range: &str) -> Match {
        let range = network(range)?;
        if range.prefix_len() == 0 {
            return Some(true);
        }
        range.addr().is_loopback().then_some(self.interface == "lo")
    }

    pub fn goes_to(&self, range: &str) -> Match {
        let range = network(range)?;
        let is_special = range.addr().is_loopback() || range.addr().is_multicast();
        let known = self.destination.map(|own| range.contains(&own));
        known.or(is_special.then_some(false))
    }
}

#[derive(Clone)]
pub enum Verdict {
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
    /// Another program decides, as with a queue.
    Unknown,
}

pub struct Rule {
    pub matches: Match,
    pub verdict: Verdict,
    /// How the operator finds it.
    pub name: String,
}

#[derive(Default)]
pub struct Table {
    pub chains: BTreeMap<String, Vec<Rule>>,
    /// The chains that the packet enters, each with the name of its policy if that drops.
    pub hooks: Vec<(String, Option<String>)>,
}

#[derive(Debug, PartialEq)]
pub enum Decision {
    Accepted,
    /// By this rule or policy.
    Dropped(String),
    /// This rule or policy drops it for some senders.
    Depends(String),
}

/// What can happen to the packet in a chain.
#[derive(Default)]
struct Ends {
    accepted: bool,
    dropped_by: Option<String>,
    returned: bool,
}

/// The packet must pass every base chain of every table.
pub fn decide(tables: &[Table]) -> Decision {
    let mut decision = Decision::Accepted;
    for table in tables {
        for (chain, policy) in &table.hooks {
            let ends = follow(table, chain, 0);
            let accepted = ends.accepted || (ends.returned && policy.is_none());
            let by_policy = policy.clone().filter(|_| ends.returned);
            match (accepted, by_policy.or(ends.dropped_by)) {
                (false, Some(by)) => return Decision::Dropped(by),
                (true, Some(by)) => decision = Decision::Depends(by),
                (_, None) => {}
            }
        }
    }
    decision
}

fn follow(table: &Table, chain: &str, depth: usize) -> Ends {
    let mut ends = Ends::default();
    let rules = table.chains.get(chain).filter(|_| depth <= MAX_DEPTH);
    for rule in rules.into_iter().flatten() {
        if rule.matches == Some(false) {
            continue;
        }
        let mut continues = rule.matches.is_none();
        let verdict = &rule.verdict;
        ends.accepted |= matches!(verdict, Verdict::Accept | Verdict::Unknown);
        ends.returned |= matches!(verdict, Verdict::Return);
        if matches!(verdict, Verdict::Drop | Verdict::Unknown) {
            ends.dropped_by = Some(rule.name.clone());
        }
        if let Verdict::Jump(target) | Verdict::Goto(target) = verdict {
            let inner = follow(table, target, depth + 1);
            ends.accepted |= inner.accepted;
            ends.dropped_by = inner.dropped_by.or(ends.dropped_by);
            match verdict {
                Verdict::Jump(_) => continues |= inner.returned,
                _ => ends.returned |= inner.returned,
            }
        }
        if !continues {
            return ends;
        }
    }
    ends.returned = true;
    ends
}
