//! The EndpointSlices of `default/kubernetes`, as a pure function of the servers and of what is stored.
//!
//! All endpoints of a slice share its ports, so there is one slice per port. The lowest port with a live server has the name `kubernetes`,
//! the others `kubernetes-PORT`. A port whose servers are down keeps an empty slice, which keeps load balancers off that port.

use eventstore::{Body, Change, Expectation, Expected, Intent, Key, Object, View, What};
use replica::Draft;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

pub(super) const NAMESPACE: &str = "default";
const SERVICE: &str = "kubernetes";
const RESOURCE: &str = "discovery.k8s.io/endpointslices";
const SERVICE_LABEL: &str = "kubernetes.io/service-name";
const MANAGED_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "server.reckon.dev";

/// The port of every member, with the addresses of those that are live.
pub(super) type Servers = BTreeMap<u16, BTreeSet<Ipv4Addr>>;

/// None: the stored slices are right.
pub(super) fn draft(view: &View, servers: &Servers) -> Option<Draft> {
    let live = servers.iter().find(|(_, live)| !live.is_empty());
    let (main_port, _) = live.or(servers.first_key_value())?;
    let mut wanted = BTreeMap::new();
    for (port, live) in servers {
        let name = match port == main_port {
            true => SERVICE.to_owned(),
            false => format!("{SERVICE}-{port}"),
        };
        wanted.insert(Key::new(RESOURCE, NAMESPACE, name), (*port, live));
    }
    let mut changes = Vec::new();
    for (key, (port, live)) in &wanted {
        let stored = view.get(key).map(|object| object.to_value());
        if let Some(slice) = updated(key, stored, *port, live) {
            let what = What::Put {
                body: Body::cut(&slice).expect("a slice has a name"),
                delete_grace_s: None,
            };
            changes.push(Change {
                key: key.clone(),
                what,
            });
        }
    }
    for stale in view.list(RESOURCE, Some(NAMESPACE)) {
        if !wanted.contains_key(&stale.key) && is_managed(stale) {
            changes.push(Change {
                key: stale.key.clone(),
                what: What::Remove,
            });
        }
    }
    let expectations = changes.iter().map(|change| Expectation {
        key: change.key.clone(),
        is: view.get(&change.key).map_or(Expected::Absent, |object| {
            Expected::Revision(object.revision())
        }),
    });
    let expectations = expectations.collect();
    let intent = Intent::Reconcile {
        what: "publish the API servers".into(),
    };
    (!changes.is_empty()).then(|| Draft::objects(intent, expectations, changes))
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
    live: &BTreeSet<Ipv4Addr>,
) -> Option<Value> {
    let mut slice = stored.clone().unwrap_or_else(|| {
        json!({
            "kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1",
            "metadata": {"name": &*key.name, "namespace": NAMESPACE},
        })
    });
    slice["metadata"]["labels"][SERVICE_LABEL] = json!(SERVICE);
    slice["metadata"]["labels"][MANAGED_LABEL] = json!(MANAGER);
    slice["addressType"] = json!("IPv4");
    let endpoint = |ip| json!({"addresses": [ip], "conditions": {"ready": true}});
    slice["endpoints"] = match live.is_empty() {
        true => Value::Null,
        false => live.iter().map(endpoint).collect(),
    };
    slice["ports"] = json!([{"name": "https", "protocol": "TCP", "port": port}]);
    if stored.as_ref() == Some(&slice) {
        return None;
    }
    let generation = slice["metadata"]["generation"].as_i64().unwrap_or(0);
    slice["metadata"]["generation"] = json!(generation + 1);
    Some(slice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{
        Act, Actor, Cause, Entry, Outcome, Position, Proposal, ProposalId, Salt, State, Time,
    };
    use uuid::Uuid;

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
            act: draft.act,
        };
        let entry = Entry {
            clock: Time::default(),
            proposals: vec![proposal],
        };
        let applied = state.apply(Position { term: 1, index }, &entry);
        assert!(matches!(applied.outcomes[0].1, Outcome::Accepted { .. }));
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
        let act = Act::Found {
            cluster: Uuid::from_u128(1),
            level: eventstore::LEVEL,
        };
        apply(
            &mut state,
            Draft {
                intent: Intent::Found,
                expectations: Vec::new(),
                act,
            },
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
                        .map(|last| Ipv4Addr::new(192, 0, 2, *last))
                        .collect(),
                )
            }));
            let change = draft(state.view(), &servers).unwrap();
            apply(&mut state, change);
            assert_eq!(listed(state.view()), *expected);
            assert!(draft(state.view(), &servers).is_none(), "{ports:?}");
        }
    }
}
