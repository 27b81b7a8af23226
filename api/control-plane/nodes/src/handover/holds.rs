//! Decides which pods get no new sandbox after a recovery, because their predecessors may run on other nodes.

use std::collections::BTreeMap;

use agent_protocol::proto::PodHold;
use agent_protocol::{STOP_WAITING, UNKNOWN_CLAIM, stop_waiting_command};
use eventstore::{Hidden, Key, Object, Text, Time, View};
use recovery::new_cluster::handover::{ExclusivePod, Handover, NodeHandover};
use serde_json::Value;

/// What only one pod of a namespace may have.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    Name(String),
    Claim(String),
}

fn identities(pod: &ExclusivePod) -> impl Iterator<Item = Identity> {
    std::iter::once(Identity::Name(pod.name.clone()))
        .chain(pod.claims.iter().cloned().map(Identity::Claim))
}

fn needs(pod: &ExclusivePod) -> impl Iterator<Item = Identity> {
    identities(pod).chain(
        pod.claims
            .first()
            .map(|_| Identity::Claim(UNKNOWN_CLAIM.to_owned())),
    )
}

pub(super) fn conflicts(pod: &ExclusivePod, other: &ExclusivePod) -> bool {
    pod.namespace == other.namespace
        && needs(pod).any(|needed| identities(other).any(|it| it == needed))
}

pub(super) fn is_released(pod: &Value) -> bool {
    pod["metadata"]["annotations"][STOP_WAITING] == pod["metadata"]["uid"]
}

struct Predecessor {
    node: Text,
    name: String,
    is_reported: bool,
    /// `None`: until its node reports.
    until_ms: Option<i64>,
}

/// The handover's records, indexed.
#[derive(Default)]
struct Records {
    revision: u64,
    deadline_ms: Option<i64>,
    unreported: Vec<Text>,
    /// By namespace too.
    predecessors: BTreeMap<(String, Identity), Vec<Predecessor>>,
}

fn after_grace(since_ms: i64, pod: &ExclusivePod) -> i64 {
    since_ms.saturating_add(pod.grace_s.clamp(0, super::KEEP_MS / 1_000) * 1_000)
}

impl Records {
    fn index(deadline_ms: Option<i64>, nodes: impl Iterator<Item = (Text, NodeHandover)>) -> Self {
        let mut records = Self {
            deadline_ms,
            ..Self::default()
        };
        for (node, record) in nodes {
            for pod in &record.pods {
                let until_ms = record
                    .heard_ms
                    .zip(deadline_ms)
                    .map(|(heard, deadline)| after_grace(heard.max(deadline), pod));
                for identity in identities(pod) {
                    let predecessor = Predecessor {
                        node: node.clone(),
                        name: pod.name.clone(),
                        is_reported: record.is_reported,
                        until_ms,
                    };
                    records
                        .predecessors
                        .entry((pod.namespace.clone(), identity))
                        .or_default()
                        .push(predecessor);
                }
            }
            records
                .unreported
                .extend((!record.is_reported).then_some(node));
        }
        records
    }

    fn is_empty(&self) -> bool {
        self.unreported.is_empty() && self.predecessors.is_empty()
    }

    /// The pod's own node has its own gate.
    fn cause(&self, own_node: &str, pod: &ExclusivePod, now_ms: i64) -> Option<String> {
        let limit = |until_ms: Option<i64>| {
            until_ms.map_or_default(|at| format!(", so this pod waits until {}", Time::from_ms(at)))
        };
        let lasts = |until_ms: Option<i64>| until_ms.is_none_or(|at| now_ms < at);
        let known = needs(pod).filter_map(|it| self.predecessors.get(&(pod.namespace.clone(), it)));
        if let Some(other) = known
            .flatten()
            .find(|it| it.node != own_node && lasts(it.until_ms))
        {
            let Predecessor { node, name, .. } = other;
            return Some(match other.until_ms {
                Some(_) => format!(
                    "node {node} cannot report whether the pod {name} has stopped{}",
                    limit(other.until_ms)
                ),
                None if other.is_reported => {
                    format!("the pod {name} is still stopping on node {node}")
                }
                None => format!(
                    "the backup shows the pod {name} on node {node}, which has not said what it runs"
                ),
            });
        }

        // No predecessor is known, so no grace period is either.
        let until_ms = self.deadline_ms;
        let node = self
            .unreported
            .iter()
            .find(|node| **node != own_node && lasts(until_ms))?;
        Some(format!(
            "node {node} has not said what it runs{}",
            limit(until_ms)
        ))
    }
}

struct Watched {
    node: Text,
    pod: ExclusivePod,
    /// What its node was last told.
    hold: PodHold,
}

impl Watched {
    /// `None` if nothing has changed.
    fn update(&mut self, records: &Records, now_ms: i64) -> Option<PodHold> {
        let reason = records.cause(&self.node, &self.pod, now_ms).map_or_default(|cause| {
            let command = stop_waiting_command(&self.pod.namespace, &self.pod.name, &self.hold.uid);
            format!("after the recovery, {cause}. Only if no other pod with its name or claims runs on any node: {command}")
        });
        if self.hold.reason == reason {
            return None;
        }

        self.hold.reason = reason;
        Some(self.hold.clone())
    }
}

/// The holds of one server's sessions.
#[derive(Default)]
pub(crate) struct Holds {
    records: Records,
    pods: BTreeMap<Key, Watched>,
    /// Of the last review. Before the first, no limit has passed.
    now_ms: i64,
}

impl Holds {
    /// Whether [`Self::review`] has work.
    pub fn is_active(&self) -> bool {
        !self.records.is_empty() || !self.pods.is_empty()
    }

    fn load(&mut self, view: &View) {
        let revision = view
            .last_change(NodeHandover::RESOURCE)
            .max(view.last_change(Hidden::Handover.name()));
        if revision != self.records.revision
            || (self.records.is_empty() && view.count(NodeHandover::RESOURCE) > 0)
        {
            self.records = Records::index(
                Handover::read(view).map(|it| it.deadline_ms),
                NodeHandover::all(view),
            );
            self.records.revision = revision;
        }
    }

    /// What to send before a version of the pod.
    pub fn assign(&mut self, view: &View, object: &Object) -> Option<PodHold> {
        self.load(view);
        let value = self.is_active().then(|| object.to_value())?;
        let release = PodHold {
            uid: object.uid().to_string(),
            reason: String::new(),
        };
        let release_if_watched = self.pods.remove(&object.key).map(|_| release.clone());
        let Some(pod) = ExclusivePod::of(&object.key, &value).filter(|_| !is_released(&value))
        else {
            return release_if_watched;
        };
        let mut watched = Watched {
            node: object.node.clone(),
            pod,
            hold: release,
        };
        let hold = watched.update(&self.records, self.now_ms);
        self.pods.insert(object.key.clone(), watched);
        hold.or(release_if_watched)
    }

    /// The changes to send, by node.
    pub fn review(&mut self, view: &View, now: Time) -> Vec<(Text, PodHold)> {
        self.load(view);
        self.now_ms = now.ms();
        self.pods.retain(|key, _| view.get(key).is_some());
        let changes = self
            .pods
            .values_mut()
            .filter_map(|it| Some((it.node.clone(), it.update(&self.records, self.now_ms)?)));
        let changes = changes.collect();
        if self.records.is_empty() {
            self.pods.clear();
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(name: &str, claim: &str) -> ExclusivePod {
        ExclusivePod {
            namespace: "shop".into(),
            name: name.into(),
            claims: vec![claim.into()],
            grace_s: 30,
        }
    }

    #[test]
    fn a_writer_to_nfs_waits_for_the_removed_writer_on_another_node() {
        let on_nfs = |name: &str, server: &str, is_read_only: bool| {
            let pod = serde_json::json!({"spec": {
                "volumes": [{"name": "data", "nfs": {"server": server, "path": "/db"}}],
                "containers": [{"volumeMounts": [{"name": "data", "readOnly": is_read_only}]}],
            }});
            ExclusivePod::of(&Key::new("pods", "shop", name), &pod)
        };
        let record = NodeHandover {
            pods: vec![on_nfs("old", "nas", false).unwrap()],
            is_reported: true,
            ..NodeHandover::default()
        };
        let records = Records::index(None, [("n2".into(), record)].into_iter());

        for (server, is_read_only, waits) in [
            ("nas", false, true),
            ("nas", true, false),
            ("other", false, false),
        ] {
            let cause =
                on_nfs("new", server, is_read_only).and_then(|pod| records.cause("n1", &pod, 0));
            assert_eq!(cause.is_some(), waits, "{server} {is_read_only}");
        }
    }

    #[test]
    fn only_a_known_predecessor_holds_a_pod_without_a_limit() {
        const NEVER: Option<i64> = None;
        // The other node, its pod, whether it has reported, when it was heard, and the second at which db-0 on n1 may start.
        for (node, other, is_reported, heard_s, start_s) in [
            ("n2", pod("web", "other"), false, None, Some(50)),
            ("n2", pod("web", "other"), true, None, Some(0)),
            ("n2", pod("db-0", "other"), false, None, NEVER),
            ("n2", pod("job", "data"), false, None, NEVER),
            ("n2", pod("job", "*"), true, None, NEVER),
            (
                "n2",
                ExclusivePod {
                    namespace: "other".into(),
                    ..pod("db-0", "data")
                },
                true,
                None,
                Some(0),
            ),
            ("n2", pod("db-0", "data"), false, Some(5), Some(80)),
            ("n2", pod("db-0", "data"), false, Some(200), Some(230)),
            ("n1", pod("db-0", "data"), false, None, Some(0)),
        ] {
            let record = NodeHandover {
                pods: vec![other],
                is_reported,
                heard_ms: heard_s.map(|s| s * 1_000),
                had_node: true,
            };
            let records = Records::index(Some(50_000), [(node.into(), record.clone())].into_iter());
            let start = (0..999).find(|s| {
                records
                    .cause("n1", &pod("db-0", "data"), s * 1_000)
                    .is_none()
            });
            assert_eq!(start, start_s, "{node} {record:?}");
        }
    }
}
