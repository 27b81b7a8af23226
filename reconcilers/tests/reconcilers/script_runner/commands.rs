//! The commands of scripts. A line that starts with a space continues the command before it.
//!
//! | command | does |
//! |---|---|
//! | `node NAME cpu [KEY=VALUE:EFFECT …]` | a Node, ready, with taints; came through the API |
//! | `level N` | starts over with a cluster at this format level; `raise-level N` raises it |
//! | `nodes …` | see `nodes.rs` |
//! | `cidrs CLUSTER SERVICE` | a leader with these ranges takes over |
//! | `root-ca BASE64 …` | a leader with this CA takes over |
//! | `session NAME open\|lost` | an agent's session |
//! | `deployment NAME replicas image`, `replicaset NAME replicas`, `pod NAME cpu`, `service NAME`, `namespace NAME` | one of these |
//! | `expect refusals` | from here on, a write that admission refuses is printed instead of failing the test |
//! | `load-balancer off` | a leader without the built-in load balancer takes over |
//! | `create JSON`, `update KEY JSON`, `status KEY JSON`, `remove KEY [Orphan\|Background\|Foreground\|force]` | a user's create, merge patches and delete, through the write path; a refusal is printed |
//! | `put KEY JSON`, `patch KEY JSON` | a new object with these fields; a merge patch. Both are stored as they are |
//! | `own KEY OWNER [JSON]` | adds a blocking reference to an existing owner, with these fields replaced |
//! | `join NAME …`, `lose NAME …` | agents open sessions and report their nodes ready; their sessions are lost |
//! | `delete KEY [finalizer]` | the API's DELETE; the finalizer is the propagation policy's |
//! | `ready [N]`, `unready N` | that many bound pods (all) become ready, in the order of names |
//! | `storage …` | claims, volumes and classes: see `storage.rs` |
//! | `devices …` | ResourceClaims and their devices: see `devices.rs` |
//! | `gone` | agents confirm that deleted pods are gone |
//! | `advance SECONDS`, `round`, `settle` | time, one round, rounds until rest; these print what was done |
//! | `step-clock SECONDS` | calendar time is stepped; a negative number steps it back |
//! | `only NAME …` | from here on, prints only what these reconcilers did |
//! | `quietly settle` | the same without printing |
//! | `show`, `cat KEY [field …]`, `column RESOURCE field …`, `events`, `waiting` | look |

use super::show::show;
use crate::testbed::{Bed, deployment, merge, node, pod, pod_spec};
use eventstore::Key;
use serde_json::{Value, json};
use std::fmt::Write;
use types::deletion::{DeleteOptions, Propagation};
use types::write::Operation;

pub fn run(bed: &mut Bed, line: &str, out: &mut String) {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words[..] {
        ["namespace", name] => bed.namespace(name),
        ["level", level] => *bed = Bed::at_level(level.parse().unwrap()),
        ["step-clock", seconds] => bed.step_clock(seconds.parse::<i64>().unwrap() * 1_000),
        ["raise-level", level] => bed.raise_level(level.parse().unwrap()),
        ["root-ca", ref lines @ ..] => bed.configure(|config| {
            config.root_ca_pem = format!(
                "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
                lines.join("\n")
            )
        }),
        ["cidrs", cluster, service] => bed.configure(|config| config.set_ranges(cluster, service)),
        ["node", name, cpu, ref taints @ ..] => {
            let mut object = node(name, cpu);
            let taint = |taint: &&str| {
                let (key, rest) = taint.split_once('=').unwrap();
                let (value, effect) = rest.split_once(':').unwrap();
                json!({ "key": key, "value": value, "effect": effect })
            };
            if !taints.is_empty() {
                object["spec"]["taints"] = taints.iter().map(taint).collect();
            }
            bed.put(&Key::new("nodes", "", name), &object);
        }
        ["nodes", ref words @ ..] => super::nodes::run(bed, words, out),
        ["scheduler", ref rest @ ..] => super::scheduling::run(bed, rest, out),
        ["session", name, "open"] => bed.open_session(name),
        ["session", name, "lost"] => bed.lose_session(name),
        ["deployment", name, replicas, image] => {
            bed.put(
                &Key::new("apps/deployments", "default", name),
                &deployment(name, replicas.parse().unwrap(), image),
            );
        }
        ["replicaset", name, replicas] => {
            let object = json!({
                "kind": "ReplicaSet", "apiVersion": "apps/v1", "metadata": { "name": name, "namespace": "default" },
                "spec": {
                    "replicas": replicas.parse::<i64>().unwrap(), "selector": { "matchLabels": { "app": name } },
                    "template": { "metadata": { "labels": { "app": name } }, "spec": pod_spec("img:1", "100m") },
                },
            });
            bed.put(&Key::new("apps/replicasets", "default", name), &object);
        }
        ["pod", name, cpu] => bed.put(
            &Key::new("pods", "default", name),
            &pod(name, &json!({ "app": name }), cpu),
        ),
        ["service", name] => {
            let object = json!({
                "kind": "Service", "apiVersion": "v1", "metadata": { "name": name, "namespace": "default" },
                "spec": { "selector": { "app": name }, "clusterIP": "10.96.0.9",
                    "ports": [{ "name": "web", "port": 80, "protocol": "TCP", "targetPort": "http" }] },
            });
            bed.put(&Key::new("services", "default", name), &object);
        }
        ["patch", at, ..] => {
            let patch = line.splitn(3, ' ').nth(2).unwrap();
            bed.patch(&key(bed, at), &serde_json::from_str(patch).unwrap());
        }
        ["put", at, ..] => {
            let key = key(bed, at);
            let mut object = json!({ "metadata": { "name": &*key.name } });
            if !key.namespace.is_empty() {
                object["metadata"]["namespace"] = json!(&*key.namespace);
            }
            merge(&mut object, &json_from(&words[2..]));
            bed.put(&key, &object);
        }
        ["create", ref object @ ..] => refused(bed.create(json_from(object)).map(drop), out),
        [verb @ ("update" | "status"), at, ref patch @ ..] => {
            let key = key(bed, at);
            let mut object = bed.get(&key).unwrap_or_else(|| panic!("no {key}"));
            let operation = if verb == "status" {
                merge(&mut object["status"], &json_from(patch));
                Operation::Status(object)
            } else {
                merge(&mut object, &json_from(patch));
                Operation::Update(object)
            };
            refused(bed.write(&key, operation), out);
        }
        ["remove", at, ref how @ ..] => {
            let options = Operation::Delete(delete_options(how));
            refused(bed.write(&key(bed, at), options), out);
        }
        ["only", ref names @ ..] => bed.printed = names.iter().map(ToString::to_string).collect(),
        ["own", at, owner, ref replaced @ ..] => own(bed, at, owner, &json_from(replaced)),
        ["join", ref names @ ..] => names.iter().for_each(|name| join(bed, name)),
        ["lose", ref names @ ..] => names.iter().for_each(|name| bed.lose_session(name)),
        ["load-balancer", "off"] => bed.configure(|config| config.load_balancer = false),
        ["expect", "refusals"] => bed.expects_refusals = true,
        ["delete", at] => bed.delete(&key(bed, at), None),
        ["delete", at, finalizer] => bed.delete(&key(bed, at), Some(finalizer)),
        ["ready"] => ready(bed, usize::MAX),
        ["ready", count] => ready(bed, count.parse().unwrap()),
        ["unready", count] => {
            let keys = bed
                .pod_keys()
                .into_iter()
                .filter(|key| is_ready(&bed.get(key).unwrap()));
            keys.take(count.parse().unwrap())
                .collect::<Vec<_>>()
                .iter()
                .for_each(|key| bed.make_unready(key));
        }
        ["storage", ref words @ ..] => super::storage::run(bed, words, out),
        [
            "job" | "cronjob" | "exit" | "failover" | "jobs" | "reported",
            ..,
        ] => super::batch::run(bed, &words, out),
        ["backends" | "published", ..] => super::endpoints::run(bed, &words, out),
        ["hpa", ref rest @ ..] => super::autoscaling::run(bed, rest, out),
        ["devices", ref words @ ..] => super::devices::run(bed, words, out),
        ["gone"] => bed.confirm_gone(),
        ["advance", seconds] => bed.advance(seconds.parse::<i64>().unwrap() * 1000),
        ["round"] => {
            bed.round();
            told(bed, out);
        }
        ["settle"] => {
            bed.settle();
            told(bed, out);
        }
        ["quietly", "settle"] => {
            bed.settle();
            bed.told.clear();
        }
        ["show"] => show(bed, out),
        ["cat", at, ref path @ ..] => {
            let mut value = bed.get(&key(bed, at)).unwrap_or_default();
            for field in path {
                value = value[*field].clone();
            }
            writeln!(out, "{}", serde_json::to_string_pretty(&value).unwrap()).unwrap();
        }
        ["column", resource, ref path @ ..] => {
            for object in bed.list(resource) {
                let value = path.iter().fold(&object, |value, field| &value[*field]);
                let name = object["metadata"]["name"].as_str().unwrap();
                writeln!(out, "{name}: {value}").unwrap();
            }
        }
        ["events"] => {
            for event in bed.list("events") {
                let text = |field: &str| event[field].as_str().unwrap_or("").to_owned();
                let about = &event["involvedObject"];
                let subject = format!(
                    "{}/{}",
                    about["kind"].as_str().unwrap_or(""),
                    about["name"].as_str().unwrap_or("")
                );
                writeln!(
                    out,
                    "{} {} {subject}: {} (x{})",
                    text("type"),
                    text("reason"),
                    text("message"),
                    event["count"]
                )
                .unwrap();
            }
        }
        ["waiting"] => {
            for ((name, key), waiting) in &bed.waiting {
                writeln!(out, "{name} {key}: {waiting}").unwrap();
            }
        }
        _ => panic!("no such command: {line}"),
    }
}

pub fn refused(result: Result<(), String>, out: &mut String) {
    if let Err(message) = result {
        writeln!(out, "refused: {message}").unwrap();
    }
}

fn delete_options(words: &[&str]) -> DeleteOptions {
    let mut options = DeleteOptions::default();
    for word in words {
        match *word {
            "Orphan" => options.propagation = Some(Propagation::Orphan),
            "Background" => options.propagation = Some(Propagation::Background),
            "Foreground" => options.propagation = Some(Propagation::Foreground),
            "force" => options.grace_s = Some(0),
            _ => panic!("no such option: {word}"),
        }
    }
    options
}

pub fn json_from(words: &[&str]) -> Value {
    match words {
        [] => json!({}),
        words => serde_json::from_str(&words.join(" ")).unwrap(),
    }
}

fn own(bed: &mut Bed, at: &str, owner: &str, replaced: &Value) {
    let (at, owner) = (key(bed, at), bed.get(&key(bed, owner)).unwrap());
    let mut reference = json!({
        "apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"], "blockOwnerDeletion": true,
    });
    merge(&mut reference, replaced);
    let object = bed.get(&at).unwrap();
    let references = object["metadata"]["ownerReferences"].as_array();
    let references: Vec<&Value> = references
        .into_iter()
        .flatten()
        .chain([&reference])
        .collect();
    bed.patch(
        &at,
        &json!({ "metadata": { "ownerReferences": references } }),
    );
}

/// The node `n7` has the address 192.0.2.7.
fn join(bed: &mut Bed, name: &str) {
    let key = Key::new("nodes", "", name);
    let mut fresh = node(name, "8");
    let address = format!("192.0.2.{}", name.trim_start_matches(['n', '0']));
    fresh["status"]["addresses"] = json!([{ "type": "InternalIP", "address": address }]);
    bed.open_session(name);
    match bed.get(&key) {
        Some(_) => bed.patch(&key, &json!({ "status": fresh["status"] })),
        None => bed.put(&key, &fresh),
    }
}

/// `resource/name` in the namespace default, `resource//name` without one, `resource//namespace/name` in another; an asterisk at a name's end stands for the first that fits.
pub fn key(bed: &Bed, at: &str) -> Key {
    let (resource, namespace, name) = match at.split_once("//") {
        Some((resource, name)) => {
            let (namespace, name) = name.split_once('/').unwrap_or(("", name));
            (resource, namespace, name)
        }
        None => {
            let (resource, name) = at.rsplit_once('/').unwrap();
            (resource, "default", name)
        }
    };
    let Some(start) = name.strip_suffix('*') else {
        return Key::new(resource, namespace, name);
    };
    let mut found = bed
        .state
        .view()
        .list(resource, Some(namespace))
        .filter(|object| object.key.name.starts_with(start));
    found
        .next()
        .unwrap_or_else(|| panic!("nothing like {at}"))
        .key
        .clone()
}

pub fn is_ready(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    conditions
        .iter()
        .any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

fn ready(bed: &mut Bed, count: usize) {
    let keys = bed.pod_keys().into_iter().filter(|key| {
        let pod = bed.get(key).unwrap();
        pod["spec"]["nodeName"].is_string()
            && !is_ready(&pod)
            && pod["metadata"]["deletionTimestamp"].is_null()
    });
    keys.take(count)
        .collect::<Vec<_>>()
        .iter()
        .for_each(|key| bed.make_ready(key));
}

/// What reconcilers did, equal lines that follow each other told once.
fn told(bed: &mut Bed, out: &mut String) {
    let mut last: Option<(String, usize)> = None;
    let mut flush = |last: &Option<(String, usize)>| match last {
        Some((line, 1)) => writeln!(out, "{line}").unwrap(),
        Some((line, times)) => writeln!(out, "{line} (x{times})").unwrap(),
        None => {}
    };
    for line in std::mem::take(&mut bed.told) {
        let actor = line.split(' ').next().unwrap();
        if !bed.printed.is_empty() && !bed.printed.contains(actor) {
            continue;
        }
        match &mut last {
            Some((before, times)) if *before == line => *times += 1,
            _ => {
                flush(&last);
                last = Some((line, 1));
            }
        }
    }
    flush(&last);
}
