//! Chooses what one node is sent to enforce NetworkPolicies: its pods, the policies that select them, and those policies' peers.
//!
//! An agent starts a pod only once it has been sent the pod, so a pod always comes in one change with its policies.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use agent_protocol::proto;
use eventstore::{Folded, Key, Object, View};
use serde::Deserialize;
use serde_json::json;
use types::network_policy::{
    self, Labels, NetworkPolicy, Peer, PodPeer, PolicyPod, Port, PortNumber, Rule,
};
use types::selector::LabelSelector;

const PODS: &str = "pods";
const NAMESPACES: &str = "namespaces";

/// The JSON of objects as the agent is sent them, or `None` for one that it does not need.
type Objects = BTreeMap<Key, Option<Vec<u8>>>;

pub(super) struct PolicyScope {
    node: String,
    local: BTreeMap<Key, PolicyPod>,
    peers: Peers,
    /// A hash of each object that the agent has.
    sent: BTreeMap<Key, u64>,
}

/// Which pods of other nodes the policies refer to.
#[derive(Default, PartialEq)]
struct Peers {
    /// By namespace.
    selectors: BTreeMap<String, Vec<LabelSelector>>,
    /// The named ports of egress rules that can lead to any pod.
    named_ports: Vec<Port>,
}

impl PolicyScope {
    /// The scope, and everything in it.
    pub fn new(node: &str, view: &View) -> (Self, Vec<proto::Object>) {
        let mut scope = Self {
            node: node.to_owned(),
            local: BTreeMap::new(),
            peers: Peers::default(),
            sent: BTreeMap::new(),
        };
        let pods = view.pods_on(node.into(), Default::default());
        let pods = pods.map(|pod| pod.key.clone()).collect();
        let objects = scope.update(view, pods);
        (scope, objects)
    }

    /// Whether [`Self::update`] must be told of a change. It parses nothing, because it sees every change in the cluster.
    pub fn concerns(&self, change: &Folded) -> bool {
        match &*change.key.resource {
            PODS => {
                self.sent.contains_key(&change.key)
                    || self.peers.may_include(&change.key.namespace)
                    || change.after.as_ref().is_some_and(|pod| self.is_local(pod))
            }
            network_policy::RESOURCE | NAMESPACES => true,
            _ => false,
        }
    }

    /// What to send after the objects `changed` have changed. `view` is at least as new as those changes.
    pub fn update(&mut self, view: &View, changed: BTreeSet<Key>) -> Vec<proto::Object> {
        let (mut pods, others): (BTreeSet<Key>, BTreeSet<Key>) =
            changed.into_iter().partition(|key| &*key.resource == PODS);
        let mut reselect = !others.is_empty();
        for key in &pods {
            let pod = view.get(key).filter(|pod| self.is_local(pod));
            let pod = pod.and_then(|pod| read(pod));
            reselect |= self.local.get(key) != pod.as_ref();
            match pod {
                Some(pod) => self.local.insert(key.clone(), pod),
                None => self.local.remove(key),
            };
        }
        let mut objects = Objects::new();
        if reselect {
            let (selected, peers) = self.select(view);
            let held = self.sent.keys().filter(|key| &*key.resource != PODS);
            objects.extend(held.map(|key| (key.clone(), None)));
            objects.extend(selected);
            if peers != self.peers {
                pods.extend(peers.candidates(view));
                let held = self.sent.keys().filter(|key| &*key.resource == PODS);
                pods.extend(held.cloned());
                self.peers = peers;
            }
        }
        for key in pods {
            let json = self.pod(view, &key);
            objects.insert(key, json);
        }
        self.differences(objects, view.revision)
    }

    fn is_local(&self, pod: &Object) -> bool {
        pod.node == self.node
    }

    /// The policies that select a pod of this node, the namespaces that they select, and their peers.
    fn select(&self, view: &View) -> (Objects, Peers) {
        let (mut objects, mut peers) = (Objects::new(), Peers::default());
        let mut pod_peers: Vec<(&str, PodPeer)> = Vec::new();
        let namespaces: BTreeSet<&str> = self.local.keys().map(|key| &*key.namespace).collect();
        for namespace in namespaces {
            for object in view.list(network_policy::RESOURCE, Some(namespace)) {
                let stored = object.to_value();
                let policy = NetworkPolicy::read(&stored);
                let mut local = self.local.iter();
                if !local.any(|(key, pod)| {
                    &*key.namespace == namespace && policy.pod_selector.matches(&pod.labels)
                }) {
                    continue;
                }
                let json = json!({"spec": stored["spec"]}).to_string().into_bytes();
                objects.insert(object.key.clone(), Some(json));
                let rules = policy.ingress.iter().chain(&policy.egress).flatten();
                let own = rules.flat_map(Rule::pod_peers);
                pod_peers.extend(own.map(|peer| (namespace, peer.clone())));
                let egress = policy.egress.iter().flatten();
                peers.named_ports.extend(egress.flat_map(open_named_ports));
            }
        }
        for (own, peer) in pod_peers
            .iter()
            .filter(|(_, peer)| peer.namespaces.is_none())
        {
            peers.add(own, &peer.pods);
        }
        pod_peers.retain(|(_, peer)| peer.namespaces.is_some());
        if pod_peers.is_empty() {
            return (objects, peers);
        }
        for namespace in view.list(NAMESPACES, None) {
            let (name, stored) = (&*namespace.key.name, namespace.to_value());
            let labels = Labels::deserialize(&stored["metadata"]["labels"]).unwrap_or_default();
            for (own, peer) in &pod_peers {
                if peer.covers_namespace(own, name, Some(&labels)) {
                    peers.add(name, &peer.pods);
                    let json = json!({"labels": labels}).to_string().into_bytes();
                    objects.insert(namespace.key.clone(), Some(json));
                }
            }
        }
        (objects, peers)
    }

    fn pod(&self, view: &View, key: &Key) -> Option<Vec<u8>> {
        if let Some(pod) = self.local.get(key) {
            return serde_json::to_vec(pod).ok();
        }
        let pod = view.get(key);
        let pod = read(pod.filter(|_| self.peers.may_include(&key.namespace))?)?;
        // A pod of this node waits for its own change, which brings its policies along.
        let needed = pod.node != self.node && self.peers.includes(&key.namespace, &pod);
        serde_json::to_vec(&pod).ok().filter(|_| needed)
    }

    /// The messages for those objects that differ from what the agent has.
    fn differences(&mut self, objects: Objects, revision: u64) -> Vec<proto::Object> {
        let mut messages = Vec::new();
        for (key, json) in objects {
            let hash = json.as_ref().map(|json| {
                let mut hasher = DefaultHasher::new();
                json.hash(&mut hasher);
                hasher.finish()
            });
            let before = match hash {
                Some(hash) => self.sent.insert(key.clone(), hash),
                None => self.sent.remove(&key),
            };
            if before != hash {
                messages.push(crate::tags::tagged(proto::Object {
                    resource: key.resource.to_string(),
                    namespace: key.namespace.to_string(),
                    name: key.name.to_string(),
                    json,
                    revision,
                    tag: 0,
                }));
            }
        }
        messages
    }
}

fn read(pod: &Object) -> Option<PolicyPod> {
    PolicyPod::of_stored(&pod.shallow_bytes())
}

/// The named ports of a rule whose peers are not all given by selectors.
fn open_named_ports(rule: &Rule) -> Vec<Port> {
    let mut peers = rule.peers.iter();
    let is_open = rule.peers.is_empty() || peers.any(|peer| matches!(peer, Peer::Block { .. }));
    let ports = rule.ports.iter();
    let named = ports.filter(|port| is_open && matches!(port.number, PortNumber::Named(_)));
    named.cloned().collect()
}

impl Peers {
    fn add(&mut self, namespace: &str, selector: &LabelSelector) {
        let selectors = self.selectors.entry(namespace.to_owned()).or_default();
        if !selectors.contains(selector) {
            selectors.push(selector.clone());
        }
    }

    fn may_include(&self, namespace: &str) -> bool {
        !self.named_ports.is_empty() || self.selectors.contains_key(namespace)
    }

    fn includes(&self, namespace: &str, pod: &PolicyPod) -> bool {
        let mut selectors = self.selectors.get(namespace).into_iter().flatten();
        let mut ports = self.named_ports.iter();
        !pod.ips.is_empty()
            && (selectors.any(|selector| selector.matches(&pod.labels))
                || ports.any(|port| !port.numbers_on(pod).is_empty()))
    }

    fn candidates(&self, view: &View) -> Vec<Key> {
        let namespaces: Vec<Option<&str>> = if self.named_ports.is_empty() {
            self.selectors.keys().map(|name| Some(&**name)).collect()
        } else {
            vec![None]
        };
        let pods = namespaces
            .into_iter()
            .flat_map(|name| view.list(PODS, name));
        pods.map(|pod| pod.key.clone()).collect()
    }
}
