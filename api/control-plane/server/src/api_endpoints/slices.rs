//! The EndpointSlices of `default/kubernetes`, as a pure function of the servers and of what is stored.
//!
//! All endpoints of a slice share its ports, so there is one slice per port. The lowest port with a live server has the name `kubernetes`,
//! the others `kubernetes-PORT`. A port whose servers are down keeps an empty slice, which keeps load balancers off that port.

use eventstore::{Key, Object, View};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use types::deletion::DeleteOptions;
use types::write::Operation;

pub(super) const NAMESPACE: &str = "default";
pub(super) const SERVICE: &str = "kubernetes";
const RESOURCE: &str = "discovery.k8s.io/endpointslices";
const SERVICE_LABEL: &str = "kubernetes.io/service-name";
const MANAGED_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "server.reckon.dev";

/// The port of every member, with the addresses of those that are live.
pub(super) type Servers = BTreeMap<u16, BTreeSet<IpAddr>>;

/// Empty if the stored slices are right.
pub(super) fn writes(view: &View, servers: &Servers, ipv6: bool) -> Vec<(Key, Operation)> {
    let live = servers.iter().find(|(_, live)| !live.is_empty());
    let Some((main_port, _)) = live.or(servers.first_key_value()) else {
        return Vec::new();
    };
    let mut wanted = BTreeMap::new();
    for (port, live) in servers {
        let name = if port == main_port {
            SERVICE.to_owned()
        } else {
            format!("{SERVICE}-{port}")
        };
        wanted.insert(Key::new(RESOURCE, NAMESPACE, name), (*port, live));
    }
    let mut writes = Vec::new();
    for (key, (port, live)) in &wanted {
        let stored = view.get(key).map(|object| object.to_value());
        let operation = if stored.is_some() {
            Operation::Update
        } else {
            Operation::Create
        };
        writes.extend(
            updated(key, stored, *port, live, ipv6).map(|slice| (key.clone(), operation(slice))),
        );
    }
    for stale in view.list(RESOURCE, Some(NAMESPACE)) {
        if !wanted.contains_key(&stale.key) && !stale.is_terminating() && is_managed(stale) {
            writes.push((
                stale.key.clone(),
                Operation::Delete(DeleteOptions::default()),
            ));
        }
    }
    writes
}

fn is_managed(slice: &Object) -> bool {
    slice.key.name.starts_with(SERVICE)
        && slice.to_value()["metadata"]["labels"][MANAGED_LABEL] == MANAGER
}

/// The slice to write, unless it is the stored one. Other metadata is kept.
fn updated(
    key: &Key,
    stored: Option<Value>,
    port: u16,
    live: &BTreeSet<IpAddr>,
    ipv6: bool,
) -> Option<Value> {
    let mut slice = stored.clone().unwrap_or_else(|| {
        json!({
            "kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1",
            "metadata": {"name": &*key.name, "namespace": NAMESPACE},
        })
    });
    slice["metadata"]["labels"][SERVICE_LABEL] = json!(SERVICE);
    slice["metadata"]["labels"][MANAGED_LABEL] = json!(MANAGER);
    slice["addressType"] = json!(if ipv6 { "IPv6" } else { "IPv4" });
    let endpoint = |ip| json!({"addresses": [ip], "conditions": {"ready": true}});
    slice["endpoints"] = if live.is_empty() {
        Value::Null
    } else {
        live.iter().map(endpoint).collect()
    };
    slice["ports"] = json!([{"name": "https", "protocol": "TCP", "port": port}]);
    (stored.as_ref() != Some(&slice)).then_some(slice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use admission::Random;
    use admission::plugins::Chain;
    use admission::write::{Environment, Origin, Overlay, Transaction, Write};
    use eventstore::{
        Actor, Cause, Command, Entry, Outcome, Position, Proposal, ProposalId, Salt, State, Time,
    };
    use eventstore::{Body, Change, Intent, Mutation};
    use kinds::catalog::Catalog;
    use replica::Draft;
    use std::assert_matches;
    use uuid::Uuid;

    fn admitted(view: &View, writes: Vec<(Key, Operation)>) -> Draft {
        let env = Environment {
            requester: None,
            sealer: None,
            origin: Origin::Server,
            actor: Actor::Server {
                name: "test".into(),
            },
            dry_run: false,
            now: Time::default(),
            random: Random::new(|| 0),
            plugins: Chain::builtin(300).into(),
            dynamic: Default::default(),
            service_cidr: "10.96.0.0/16".into(),
        };
        let catalog = Catalog::builtin();
        let kind = catalog.by_resource(RESOURCE).unwrap();
        let mut transaction = Transaction::new(&env, Overlay::new(view.clone()));
        for (key, operation) in writes {
            transaction.write(Write::new(kind, key, operation)).unwrap();
        }
        let prepared = transaction.finish();
        Draft::objects(Intent::Update, prepared.expectations, prepared.changes)
    }

    fn apply(state: &mut State, draft: Draft) {
        let index = state.view().position.index + 1;
        let proposal = Proposal {
            id: ProposalId {
                uuid: Uuid::from_u128(index.into()),
                attempt: 0,
            },
            actor: Actor::Server {
                name: "test".into(),
            },
            cause: Cause::default(),
            intent: draft.intent,
            first_sent: index,
            salt: Salt::default(),
            expectations: draft.expectations,
            command: draft.command,
        };
        let entry = Entry {
            clock: Time::default(),
            proposals: vec![proposal],
        };
        let applied = state.apply(Position { term: 1, index }, &entry);
        assert_matches!(applied.outcomes[0].1, Outcome::Accepted { .. });
    }

    /// `name port address…` of each slice.
    fn listed(view: &View) -> Vec<String> {
        let slices = view.list(RESOURCE, None).map(|object| {
            let slice = object.to_value();
            let mut words = vec![
                object.key.name.to_string(),
                slice["ports"][0]["port"].to_string(),
            ];
            let endpoints = slice["endpoints"].as_array().into_iter().flatten();
            words.extend(
                endpoints.map(|endpoint| endpoint["addresses"][0].as_str().unwrap().to_owned()),
            );
            words.join(" ")
        });
        slices.collect()
    }

    #[test]
    fn slices_follow_the_servers_and_are_written_only_on_change() {
        let mut state = State::default();
        let command = Command::Bootstrap {
            cluster: Uuid::from_u128(1),
            level: eventstore::MAX_SUPPORTED_VERSION,
        };
        apply(
            &mut state,
            Draft {
                intent: Intent::Bootstrap,
                expectations: Vec::new(),
                command,
            },
        );
        let namespace = Change {
            key: Key::namespace_object(NAMESPACE),
            what: Mutation::Put {
                body: Body::cut(&json!({"metadata": {"name": NAMESPACE}})).unwrap(),
                delete_grace_s: None,
            },
        };
        apply(
            &mut state,
            Draft::objects(Intent::Create, Vec::new(), vec![namespace]),
        );
        // Each port with the last bytes of its live addresses; the slices.
        type Row = (&'static [(u16, &'static [u8])], &'static [&'static str]);
        let rows: &[Row] = &[
            (&[(6443, &[1, 2])], &["kubernetes 6443 192.0.2.1 192.0.2.2"]),
            (&[(6443, &[2])], &["kubernetes 6443 192.0.2.2"]),
            (
                &[(6443, &[2]), (6444, &[3])],
                &[
                    "kubernetes 6443 192.0.2.2",
                    "kubernetes-6444 6444 192.0.2.3",
                ],
            ),
            (
                &[(6443, &[]), (6444, &[3])],
                &["kubernetes 6444 192.0.2.3", "kubernetes-6443 6443"],
            ),
            (&[(6444, &[3])], &["kubernetes 6444 192.0.2.3"]),
            (&[(6444, &[])], &["kubernetes 6444"]),
        ];
        for (ports, expected) in rows {
            let servers = Servers::from_iter(ports.iter().map(|(port, live)| {
                (
                    *port,
                    live.iter()
                        .map(|last| IpAddr::from([192, 0, 2, *last]))
                        .collect(),
                )
            }));
            let change = admitted(state.view(), writes(state.view(), &servers, false));
            apply(&mut state, change);
            assert_eq!(listed(state.view()), *expected);
            assert!(
                writes(state.view(), &servers, false).is_empty(),
                "{ports:?}"
            );
        }
    }
}
