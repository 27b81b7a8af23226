//! The commands `nodes …`, for node life cycle and cleanup.
//!
//! | command | does |
//! |---|---|
//! | `nodes add ZONE NAME …` | ready nodes without a session; `n1..9` names several |
//! | `nodes report STATUS NAME …` | they post the condition Ready, with a new heartbeat time |
//! | `nodes renew NAME …` | they create or renew their Leases, by a clock that is years behind |
//! | `nodes run SECONDS [NAME …]` | that much time in steps of 5 s, while these nodes renew; prints what was done, and when |
//! | `nodes new-leader` | another leader takes over |
//! | `nodes keep-finished N` | a leader that keeps so many finished pods takes over |
//! | `nodes deny-deletions RESOURCE\|none` | admission refuses these deletions |
//! | `nodes taints` | the nodes that are not ready or have taints |

use crate::testbed::{Bed, node};
use admission::plugins::Chain;
use admission::{Attributes, Effects, Overlay, Plugin, Verb};
use eventstore::{Key, Time};
use kinds::kind::Checked;
use reconcilers::resource::{LEASES, NODES};
use serde_json::{Value, json};
use std::fmt::Write;
use std::sync::Arc;
use types::conditions;
use types::json::{items, text};

const STEP_S: usize = 5;

pub fn run(bed: &mut Bed, words: &[&str], out: &mut String) {
    match *words {
        ["add", zone, ref names @ ..] => {
            for name in expand(names) {
                let mut object = node(&name, "8");
                object["metadata"]["labels"]["topology.kubernetes.io/zone"] = json!(zone);
                bed.put(&Key::new(NODES, "", name), &object);
            }
        }
        ["report", status, ref names @ ..] => {
            for name in expand(names) {
                let ready = json!({ "type": "Ready", "status": status, "lastHeartbeatTime": node_clock(bed).to_string() });
                let patch = json!({ "status": { "conditions": [ready] } });
                bed.patch(&Key::new(NODES, "", name), &patch);
            }
        }
        ["renew", ref names @ ..] => renew(bed, names),
        ["run", seconds, ref names @ ..] => {
            for elapsed in (STEP_S..=seconds.parse().unwrap()).step_by(STEP_S) {
                bed.advance(STEP_S as i64 * 1000);
                renew(bed, names);
                bed.settle();
                for line in std::mem::take(&mut bed.told) {
                    let actor = line.split(' ').next().unwrap();
                    if bed.printed.contains(actor) && !line.ends_with("nodes' heartbeats") {
                        writeln!(out, "after {elapsed} s: {line}").unwrap();
                    }
                }
            }
        }
        ["new-leader"] => {
            assert!(reconcilers::monitors_heartbeats(&bed.world));
            bed.objects(vec![bed.config.to_change()]);
            bed.configure(|_| {});
        }
        ["keep-finished", count] => {
            bed.configure(|config| config.finished_pods_max = count.parse().unwrap());
        }
        ["deny-deletions", resource] => {
            let plugin = Arc::new(DeniesDeletions(resource.to_owned()));
            bed.admission.plugins = Arc::new(Chain::builtin(300).with(plugin));
            bed.expects_refusals = true;
        }
        ["taints"] => bed.list(NODES).iter().for_each(|node| show(node, out)),
        _ => panic!("no such command: nodes {words:?}"),
    }
}

fn expand(names: &[&str]) -> Vec<String> {
    let several = |name: &&str| match name.split_once("..") {
        None => vec![(*name).to_owned()],
        Some((first, last)) => {
            let prefix = first.trim_end_matches(|c: char| c.is_ascii_digit());
            let numbers = first[prefix.len()..].parse::<u32>().unwrap()..=last.parse().unwrap();
            numbers.map(|number| format!("{prefix}{number}")).collect()
        }
    };
    names.iter().flat_map(several).collect()
}

fn node_clock(bed: &Bed) -> Time {
    bed.now.plus_ms(-1000 * 24 * 60 * 60 * 1000)
}

/// Also checks that a renewal wakes no controller.
fn renew(bed: &mut Bed, names: &[&str]) {
    for name in expand(names) {
        let key = Key::new(LEASES, "kube-node-lease", name.as_str());
        let lease = json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": { "name": name, "namespace": "kube-node-lease" },
            "spec": { "holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": node_clock(bed).micro() },
        });
        let (existed, queued) = (bed.get(&key).is_some(), bed.queue.len());
        bed.put(&key, &lease);
        assert!(!existed || bed.queue.len() == queued);
    }
}

fn show(node: &Value, out: &mut String) {
    let ready = conditions::find(&node["status"], "Ready").unwrap_or(&Value::Null);
    let taints = items(&node["spec"]["taints"]);
    if ready["status"] == "True" && taints.is_empty() {
        return;
    }
    let (name, status) = (text(&node["metadata"]["name"]), text(&ready["status"]));
    write!(out, "{name} ready={status}({})", text(&ready["reason"])).unwrap();
    for taint in taints {
        let key = text(&taint["key"]).trim_start_matches("node.kubernetes.io/");
        let time = text(&taint["timeAdded"]).get(11..19).unwrap_or("-");
        write!(out, " {key}:{}@{time}", text(&taint["effect"])).unwrap();
    }
    writeln!(out).unwrap();
}

struct DeniesDeletions(String);

impl Plugin for DeniesDeletions {
    fn handles(&self, request: &Attributes) -> bool {
        request.verb == Verb::Delete && *request.key.resource == *self.0
    }

    fn validate(
        &self,
        request: &Attributes,
        _: &Value,
        _: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        Err(request.forbidden("denied"))
    }
}
