//! Scripts with golden output: `scripts/*.txt`. A block is commands, `----`, and what they print; UPDATE_GOLDEN=1 writes the output anew.
//!
//! | command | does |
//! |---|---|
//! | `node NAME cpu [KEY=VALUE:EFFECT …]` | a Node, ready, with taints; came through the API |
//! | `cidrs CLUSTER SERVICE` | a leader with these ranges takes over |
//! | `session NAME open\|lost` | an agent's session |
//! | `deployment NAME replicas image`, `replicaset NAME replicas`, `pod NAME cpu`, `service NAME`, `namespace NAME` | one of these |
//! | `expect refusals` | from here on, a write that admission refuses is printed instead of failing the test |
//! | `load-balancer off` | a leader without the built-in load balancer takes over |
//! | `put KEY JSON`, `patch KEY JSON` | a new object with these fields; a merge patch |
//! | `own KEY OWNER [JSON]` | adds a blocking reference to an existing owner, with these fields replaced |
//! | `join NAME …`, `lose NAME …` | agents open sessions and report their nodes ready; their sessions are lost |
//! | `delete KEY [finalizer]` | the API's DELETE; the finalizer is the propagation policy's |
//! | `ready [N]`, `unready N` | that many bound pods (all) become ready, in the order of names |
//! | `gone` | agents confirm that deleted pods are gone |
//! | `advance SECONDS`, `round`, `settle` | time, one round, rounds until rest; these print what was done |
//! | `quietly settle` | the same without printing |
//! | `show`, `cat KEY [field …]`, `column RESOURCE field …`, `events`, `waiting` | look |

// The scripts are files, and a variable says whether to write them; the reconcilers themselves may do neither.
#![allow(clippy::disallowed_methods)]
#![allow(
    clippy::unwrap_used,
    reason = "tests, whose helpers clippy does not know for such"
)]

mod testbed;

use eventstore::{Digest, Key};
use reconcilers::LOGIC;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use testbed::{Bed, deployment, merge, node, pod, pod_spec};

#[test]
fn scripts() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts");
    let mut paths: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    paths.sort();
    assert!(paths.len() >= 8, "the scripts are gone");
    let update = std::env::var_os("UPDATE_GOLDEN").is_some();
    let mut wrong = Vec::new();
    let mut levelled = BTreeSet::new();
    let mut decisions = String::new();
    for path in paths {
        let written = std::fs::read_to_string(&path).unwrap();
        let (played, bed) = play(&written);
        levelled.extend(bed.levelled);
        let name = path.file_stem().unwrap().to_string_lossy();
        writeln!(
            decisions,
            "{name} {} {}",
            commands_digest(&written),
            short(bed.decisions)
        )
        .unwrap();
        if update {
            std::fs::write(&path, &played).unwrap();
        } else if played != written {
            let first = written
                .lines()
                .zip(played.lines())
                .enumerate()
                .find(|(_, (written, played))| written != played);
            let (line, (expected, got)) =
                first.unwrap_or((written.lines().count(), ("(the end)", "(more)")));
            wrong.push(format!(
                "{}:{}\n  expected {expected}\n  got      {got}",
                path.display(),
                line + 1
            ));
        }
    }
    let every: BTreeSet<&str> = reconcilers::all(&reconcilers::Config::default())
        .iter()
        .map(|reconciler| reconciler.name())
        .collect();
    assert_eq!(
        levelled, every,
        "every reconciler proposes something in some script, and decides nothing on its own result"
    );
    assert!(
        wrong.is_empty(),
        "{}\nUPDATE_GOLDEN=1 writes them anew",
        wrong.join("\n")
    );
    check_logic_version(&format!("{folder}/DECISIONS"), &decisions, update);
}

/// Replay trusts that one logic version always makes the same decisions. The file holds that version, and for each script a digest of its
/// commands and one of its decisions. Even UPDATE_GOLDEN accepts other decisions for the same commands only under a new version.
fn check_logic_version(path: &str, decisions: &str, update: bool) {
    let (pinned, header) = (
        std::fs::read_to_string(path).unwrap(),
        format!("LOGIC {LOGIC}\n"),
    );
    let same_logic = pinned.strip_prefix(&header).unwrap_or_default();
    let by_script = same_logic.lines().filter_map(|line| line.rsplit_once(' '));
    let by_script: BTreeMap<&str, &str> = by_script.collect();
    for (script, digest) in decisions.lines().filter_map(|line| line.rsplit_once(' ')) {
        assert!(
            by_script.get(script).is_none_or(|pinned| *pinned == digest),
            "the decisions of the script {script} have changed: raise LOGIC in src/runtime/round.rs, then run with UPDATE_GOLDEN=1"
        );
    }
    let current = header + decisions;
    if update {
        std::fs::write(path, &current).unwrap();
    } else {
        assert_eq!(
            pinned, current,
            "{path} is out of date: run with UPDATE_GOLDEN=1"
        );
    }
}

/// Of a script without its output and comments.
fn commands_digest(script: &str) -> String {
    let blocks = script.split("\n\n");
    let lines = blocks.flat_map(|block| block.lines().take_while(|line| *line != "----"));
    let commands = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    short(Digest::of(&Vec::from_iter(commands.map(str::as_bytes))))
}

fn short(digest: Digest) -> String {
    digest.to_string()[..16].to_owned()
}

/// The script with its output as it is now, and the testbed after it.
fn play(script: &str) -> (String, Bed) {
    let mut bed = Bed::new();
    // Scripts keep their objects in `default`, so it stands for an ordinary namespace.
    bed.admission.default_is_deletable = true;
    bed.settle();
    bed.told.clear();
    let mut out = String::new();
    let mut printed = String::new();
    let mut lines = script.lines();
    while let Some(line) = lines.next() {
        writeln!(out, "{line}").unwrap();
        if line == "----" {
            for old in lines.by_ref() {
                if old.is_empty() {
                    break;
                }
            }
            out.push_str(&std::mem::take(&mut printed));
            out.push('\n');
        } else if !line.is_empty() && !line.starts_with('#') {
            run(&mut bed, line, &mut printed);
        }
    }
    out.truncate(out.trim_end().len());
    out.push('\n');
    (out, bed)
}

fn run(bed: &mut Bed, line: &str, out: &mut String) {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words[..] {
        ["namespace", name] => bed.namespace(name),
        ["cidrs", cluster, service] => bed.configure(|config| {
            config.cluster_cidr = Some(cluster.parse().unwrap());
            config.service_cidr = Some(service.parse().unwrap());
        }),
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

fn json_from(words: &[&str]) -> Value {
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

/// `resource/name` in the namespace default, `resource//name` without one; an asterisk at a name's end stands for the first that fits.
fn key(bed: &Bed, at: &str) -> Key {
    let (resource, namespace, name) = match at.split_once("//") {
        Some((resource, name)) => (resource, "", name),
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

fn is_ready(pod: &Value) -> bool {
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

fn show(bed: &Bed, out: &mut String) {
    let number = |value: &Value| value.as_i64().unwrap_or(0);
    for deployment in bed.list("apps/deployments") {
        let status = &deployment["status"];
        let conditions: Vec<String> = status["conditions"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|condition| {
                format!(
                    "{}={}({})",
                    condition["type"].as_str().unwrap(),
                    condition["status"].as_str().unwrap(),
                    condition["reason"].as_str().unwrap()
                )
            })
            .collect();
        writeln!(
            out,
            "deployment {} wants={} replicas={} updated={} ready={} available={} unavailable={} revision={} {}",
            deployment["metadata"]["name"].as_str().unwrap(),
            deployment["spec"]["replicas"],
            number(&status["replicas"]),
            number(&status["updatedReplicas"]),
            number(&status["readyReplicas"]),
            number(&status["availableReplicas"]),
            number(&status["unavailableReplicas"]),
            deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"].as_str().unwrap_or("-"),
            conditions.join(" "),
        )
        .unwrap();
    }
    for set in bed.list("apps/replicasets") {
        let status = &set["status"];
        writeln!(
            out,
            "replicaset {} size={} replicas={} ready={} available={} terminating={} revision={}",
            set["metadata"]["name"].as_str().unwrap(),
            set["spec"]["replicas"],
            number(&status["replicas"]),
            number(&status["readyReplicas"]),
            number(&status["availableReplicas"]),
            number(&status["terminatingReplicas"]),
            set["metadata"]["annotations"]["deployment.kubernetes.io/revision"]
                .as_str()
                .unwrap_or("-"),
        )
        .unwrap();
    }
    let mut pods: BTreeMap<String, usize> = BTreeMap::new();
    for pod in bed.list("pods") {
        let owner = pod["metadata"]["ownerReferences"][0]["name"]
            .as_str()
            .map_or_else(
                || pod["metadata"]["name"].as_str().unwrap().to_owned(),
                |owner| format!("{owner}-*"),
            );
        let state = match (
            pod["metadata"]["deletionTimestamp"].is_string(),
            is_ready(&pod),
        ) {
            (true, _) => "terminating",
            (false, true) => "ready",
            (false, false) => "not ready",
        };
        let node = pod["spec"]["nodeName"].as_str().unwrap_or("-");
        *pods
            .entry(format!("pod {owner} on {node}: {state}"))
            .or_insert(0) += 1;
    }
    for (line, count) in pods {
        writeln!(out, "{line} x{count}").unwrap();
    }
    for node in bed.list("nodes") {
        let taints: Vec<String> = node["spec"]["taints"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|taint| {
                format!(
                    "{}:{}",
                    taint["key"].as_str().unwrap(),
                    taint["effect"].as_str().unwrap()
                )
            })
            .collect();
        let ready = node["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|condition| condition["type"] == "Ready")
            .map_or("-", |ready| ready["status"].as_str().unwrap());
        writeln!(
            out,
            "node {} ready={ready} {}",
            node["metadata"]["name"].as_str().unwrap(),
            taints.join(" ")
        )
        .unwrap();
    }
    for slice in bed.list("discovery.k8s.io/endpointslices") {
        let endpoints: Vec<String> = slice["endpoints"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|endpoint| {
                format!(
                    "{}={}",
                    endpoint["addresses"][0].as_str().unwrap(),
                    endpoint["conditions"]["ready"]
                )
            })
            .collect();
        writeln!(
            out,
            "slice of {}: {}",
            slice["metadata"]["labels"]["kubernetes.io/service-name"]
                .as_str()
                .unwrap(),
            endpoints.join(" ")
        )
        .unwrap();
    }
}
