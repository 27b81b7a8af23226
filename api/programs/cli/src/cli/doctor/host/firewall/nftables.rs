//! Reads the output of `nft --json list ruleset` for one packet. libnftables-json(5) has the format.

use std::collections::BTreeMap;

use serde_json::Value;
use types::json::text;

use super::rules::{Match, Packet, Rule, Table, Verdict, all, any};

/// `has_iptables`: the rules of iptables are read from that program instead.
pub fn tables(ruleset: &Value, packet: &Packet, has_iptables: bool) -> Vec<Table> {
    let family = if packet.is_ipv6 { "ip6" } else { "ip" };
    let of_kind = |kind: &'static str| {
        let items = list(&ruleset["nftables"]).iter();
        items.filter_map(move |item| item.get(kind))
    };
    let mut tables = Vec::new();
    for head in of_kind("table") {
        let name = text(&head["name"]);
        let is_dormant = list(&head["flags"]).iter().any(|flag| {
            // nft 1.0.6 prints garbage for a single flag.
            flag.is_string() && flag != "owner" && flag != "persist"
        });
        let applies = head["family"] == family || head["family"] == "inet";
        if !applies || is_dormant {
            continue;
        }
        let own = |kind| {
            of_kind(kind).filter(move |it| it["family"] == head["family"] && it["table"] == name)
        };
        let sets = own("set").chain(own("map"));
        let reader = Reader {
            packet,
            sets: sets.map(|it| (text(&it["name"]), &it["elem"])).collect(),
        };
        let place = |chain: &Value| format!("'{} {name} {}'", text(&head["family"]), text(chain));
        let mut table = Table::default();
        for chain in own("chain").filter(|chain| chain["type"] == "filter") {
            let is_of_iptables =
                head["family"] == family && name == "filter" && chain["name"] == "INPUT";
            let is_inbound = chain["hook"] == "input" || chain["hook"] == "prerouting";
            if is_inbound && !(is_of_iptables && has_iptables) {
                let policy = format!("the policy of the nftables chain {}", place(&chain["name"]));
                let policy = (chain["policy"] == "drop").then_some(policy);
                table.hooks.push((text(&chain["name"]).to_owned(), policy));
            }
        }
        for rule in own("rule") {
            let (handle, chain) = (&rule["handle"], &rule["chain"]);
            let name = format!(
                "the rule with handle {handle} in the nftables chain {}",
                place(chain)
            );
            let rules = table.chains.entry(text(chain).to_owned()).or_default();
            rules.extend(reader.rules(list(&rule["expr"]), &name));
        }
        tables.push(table);
    }
    tables
}

/// nft writes a list of one as that element.
fn list(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(values) => values,
        single => std::slice::from_ref(single),
    }
}

fn verdict(statement: &Value) -> Option<Verdict> {
    let (kind, detail) = statement.as_object()?.iter().next()?;
    let target = || text(&detail["target"]).to_owned();
    Some(match kind.as_str() {
        "accept" => Verdict::Accept,
        "drop" | "reject" => Verdict::Drop,
        "xt" if detail["name"] == "REJECT" => Verdict::Drop,
        "return" => Verdict::Return,
        "jump" => Verdict::Jump(target()),
        "goto" => Verdict::Goto(target()),
        "queue" => Verdict::Unknown,
        _ => return None,
    })
}

struct Reader<'a> {
    packet: &'a Packet<'a>,
    /// The elements of the table's named sets and maps.
    sets: BTreeMap<&'a str, &'a Value>,
}

impl Reader<'_> {
    /// One rule for a verdict, and one for each entry of a verdict map.
    fn rules(&self, statements: &[Value], name: &str) -> Vec<Rule> {
        let (mut matches, mut rules) = (Some(true), Vec::new());
        let mut add = |matches, verdict| {
            rules.push(Rule {
                matches,
                verdict,
                name: name.to_owned(),
            });
        };
        for statement in statements {
            if let Some(verdict) = verdict(statement) {
                add(matches, verdict);
            } else if let Some(map) = statement.get("vmap") {
                for entry in self.elements(&map["data"]) {
                    if let Some(verdict) = verdict(&entry[1]) {
                        add(all([matches, self.equals(&map["key"], &entry[0])]), verdict);
                    }
                }
            } else if let Some(condition) = statement.get("match") {
                matches = all([matches, self.condition(condition)]);
            } else if ["counter", "log"]
                .iter()
                .all(|it| statement.get(it).is_none())
            {
                matches = all([matches, None]);
            }
        }
        rules
    }

    fn elements<'a>(&'a self, value: &'a Value) -> &'a [Value] {
        let name = value.as_str().and_then(|name| name.strip_prefix('@'));
        let named = name.and_then(|name| self.sets.get(name).copied());
        list(named.or(value.get("set")).unwrap_or(value))
    }

    fn condition(&self, condition: &Value) -> Match {
        let left = &condition["left"];
        if self.lacks_header(left) {
            return Some(false);
        }
        let elements = self.elements(&condition["right"]).iter();
        let equals = any(elements.map(|element| self.equals(left, element)));
        match text(&condition["op"]) {
            "==" | "in" => equals,
            "!=" => equals.map(|equals| !equals),
            _ => None,
        }
    }

    /// A test of a header that the packet does not have fails, also if it is negated.
    fn lacks_header(&self, left: &Value) -> bool {
        match text(&left["payload"]["protocol"]) {
            "" | "th" | "ether" | "vlan" => false,
            "ip" => self.packet.is_ipv6,
            "ip6" => !self.packet.is_ipv6,
            other => other != self.packet.protocol,
        }
    }

    fn equals(&self, left: &Value, element: &Value) -> Match {
        let packet = self.packet;
        if self.lacks_header(left) {
            return Some(false);
        }
        // An element with a comment or a timeout is wrapped.
        let element = element.pointer("/elem/val").unwrap_or(element);
        let is = |word: &str| element.as_str().map(|found| found == word);
        let range = || match element.get("prefix") {
            Some(prefix) => format!("{}/{}", text(&prefix["addr"]), prefix["len"]),
            None => text(element).to_owned(),
        };
        let (kind, detail) = left.as_object()?.iter().next()?;
        let field = ["key", "field", "result"]
            .iter()
            .find_map(|it| detail.get(it));
        match (kind.as_str(), text(field?)) {
            ("ct", "state") => is("new"),
            ("ct", "status") => Some(false),
            ("fib", "type") => {
                is("local").filter(|_| list(&detail["flags"]).iter().any(|it| it == "daddr"))
            }
            ("meta", "iif" | "iifname") => packet.arrives_on(element.as_str()?, '*'),
            ("meta", "nfproto") => is(if packet.is_ipv6 { "ipv6" } else { "ipv4" }),
            ("meta", "protocol") => is(if packet.is_ipv6 { "ip6" } else { "ip" }),
            ("meta", "pkttype") => is("host"),
            ("meta", "l4proto") | ("payload", "protocol" | "nexthdr") => is(packet.protocol),
            ("payload", "saddr") => packet.comes_from(&range()),
            ("payload", "daddr") => packet.goes_to(&range()),
            ("payload", "dport") => {
                let bound = |index: usize| {
                    element
                        .get("range")
                        .map_or(element, |it| &it[index])
                        .as_u64()
                };
                Some((bound(0)?..=bound(1)?).contains(&u64::from(packet.port)))
            }
            _ => None,
        }
    }
}
