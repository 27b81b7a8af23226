//! Enforces NetworkPolicies for the pods on this node's bridge, with one nftables table of the `inet` family.
//!
//! `rules` is pure, `table` describes the path of a packet and writes the rules, and `enforcer` keeps them current. A pod's worker calls
//! [`Policies::admit`] before it creates a sandbox or a container.

mod enforcer;
mod guard;
mod objects;
mod rules;
mod table;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::cluster::ObjectName;

pub use guard::Guard;
pub use objects::{NAMESPACES, PODS, PolicyObjects};
pub use table::delete as delete_table;

/// How long one call of [`Policies::admit`] waits.
const ADMIT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub struct PolicyConfig {
    pub table: String,
    pub node_name: String,
    /// `None` if a CNI plugin connects the pods. Nothing is enforced then, and [`Enforcement::problem`] says so.
    pub bridge: Option<String>,
    /// With each value, the table is checked and repaired.
    pub checks: watch::Receiver<()>,
}

/// A pod of this node as its worker knows it, which is earlier than the pod's status shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sandbox {
    pub uid: String,
    /// Empty before the sandbox is created.
    pub addresses: Vec<IpAddr>,
    /// A static pod starts without a server. The policies of its mirror pod, which has the same name, apply to it.
    pub is_static: bool,
}

#[derive(Debug, Clone, Default)]
struct Inputs {
    /// `None` until the first snapshot has arrived: rules of an earlier run must stay until then.
    objects: Option<PolicyObjects>,
    has_unassigned_pods: bool,
    sandboxes: BTreeMap<ObjectName, Sandbox>,
    dns: Option<IpAddr>,
}

/// What is in force in the kernel.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Enforcement {
    /// The pods that may start, by uid, with the addresses that the rules cover.
    admitted: BTreeMap<String, Vec<IpAddr>>,
    admits_all: bool,
    /// The uids of this node's pods that a policy selects.
    pub selected: BTreeSet<String>,
    /// Why their policies are not in force, or not up to date.
    pub problem: Option<String>,
    /// Those of them that lack rules, because their namespace has too many.
    over_limit: BTreeSet<String>,
}

impl Enforcement {
    /// Why the policies of the pod with this uid are not in force as they are written.
    pub fn problem_of(&self, uid: &str) -> Option<&str> {
        let of_node = self
            .problem
            .as_deref()
            .filter(|_| self.selected.contains(uid));
        of_node.or(self.over_limit.contains(uid).then_some(rules::OVER_LIMIT))
    }

    fn admits(&self, sandbox: &Sandbox) -> bool {
        let covers = |covered: &Vec<IpAddr>| {
            let mut addresses = sandbox.addresses.iter();
            addresses.all(|address| covered.contains(address))
        };
        self.admits_all || self.admitted.get(&sandbox.uid).is_some_and(covers)
    }
}

/// A handle that can be cloned. Nothing happens unless one clone [runs](Self::run).
#[derive(Debug, Clone, Default)]
pub struct Policies {
    inputs: watch::Sender<Inputs>,
    enforcement: watch::Sender<Enforcement>,
    needs_guard: watch::Sender<Option<bool>>,
}

impl Policies {
    /// Never returns, and retries failures. The rules stay in force when the future is dropped: [`delete_table`] removes them.
    pub async fn run(self, config: PolicyConfig) {
        enforcer::run(
            config,
            self.inputs.subscribe(),
            &self.enforcement,
            &self.needs_guard,
        )
        .await;
    }

    pub fn set_objects(&self, objects: PolicyObjects) {
        self.inputs.send_modify(|inputs| {
            inputs.sandboxes.retain(|name, sandbox| {
                let pod = objects.pods.get(name);
                sandbox.is_static || pod.is_some_and(|pod| pod.uid == sandbox.uid)
            });
            inputs.objects = Some(objects);
        });
    }

    /// No policy selects a pod that a recovery has removed, but it stays isolated until it has stopped.
    pub fn set_has_unassigned_pods(&self, has_any: bool) {
        self.inputs.send_if_modified(|inputs| {
            std::mem::replace(&mut inputs.has_unassigned_pods, has_any) != has_any
        });
    }

    /// The address of the agent's own DNS server.
    pub fn set_dns(&self, address: Option<IpAddr>) {
        self.inputs
            .send_if_modified(|inputs| std::mem::replace(&mut inputs.dns, address) != address);
    }

    /// Whether the node should hold a [`Guard`]. `None` until the rules are known.
    pub fn needs_guard(&self) -> watch::Receiver<Option<bool>> {
        self.needs_guard.subscribe()
    }

    pub fn enforcement(&self) -> watch::Receiver<Enforcement> {
        self.enforcement.subscribe()
    }

    /// Waits briefly until the pod's policies are in force for the sandbox's addresses. `Err` says what the pod must wait for.
    ///
    /// The server sends a pod together with its policies, so a pod that it has not sent yet is not admitted.
    pub async fn admit(&self, name: ObjectName, sandbox: Sandbox) -> Result<(), String> {
        let mut enforcement = self.enforcement.subscribe();
        if enforcement.borrow().admits_all {
            return Ok(());
        }
        if !sandbox.addresses.is_empty() {
            self.register(name, &sandbox);
        }
        if sandbox.is_static {
            return Ok(());
        }
        let admitted = enforcement.wait_for(|now| now.admits(&sandbox));
        if matches!(timeout(ADMIT_TIMEOUT, admitted).await, Ok(Ok(_))) {
            return Ok(());
        }
        Err(match &self.enforcement.borrow().problem {
            Some(problem) => format!("NetworkPolicies cannot be enforced: {problem}"),
            None => "the node has not received the pod's NetworkPolicies yet".to_owned(),
        })
    }

    /// Makes the rules cover the sandbox, whatever its pod's status says.
    pub fn register(&self, name: ObjectName, sandbox: &Sandbox) {
        self.inputs.send_if_modified(|inputs| {
            if inputs.sandboxes.get(&name) == Some(sandbox) {
                return false;
            }
            // An earlier holder of one of the addresses has lost its sandbox.
            let is_taken = |address: &IpAddr| sandbox.addresses.contains(address);
            inputs
                .sandboxes
                .retain(|_, other| !other.addresses.iter().any(is_taken));
            inputs.sandboxes.insert(name, sandbox.clone());
            true
        });
    }
}
