//! Commands for the endpoints of Services.
//!
//! | command | does |
//! |---|---|
//! | `backends APP N NODE [unready]` | that many running pods with addresses and the label `app`, named `APP-NODE-1` and so on |
//! | `published` | shows Endpoints and EndpointSlices, with the hints after `>`; long lists are only counted |

use crate::testbed::{Bed, pod};
use eventstore::Key;
use serde_json::{Value, json};
use std::fmt::Write;
use types::json::{entries, items, text};

const MAX_SHOWN: usize = 12;

pub fn run(bed: &mut Bed, words: &[&str], out: &mut String) {
    match *words {
        ["backends", app, count, node, ref unready @ ..] => {
            let first = bed.pod_keys().len();
            for number in 1..=count.parse().unwrap() {
                let name = format!("{app}-{node}-{number}");
                let mut object = pod(&name, &json!({"app": app}), "1m");
                let ip = format!("10.1.{}.{}", (first + number) / 250, (first + number) % 250);
                let ready = json!({"type": "Ready", "status": if unready.is_empty() { "True" } else { "False" }});
                object["spec"]["nodeName"] = json!(node);
                object["status"] = json!({"phase": "Running", "podIP": ip, "conditions": [ready]});
                bed.put(&Key::new("pods", "default", name), &object);
            }
        }
        ["published"] => published(bed, out),
        _ => panic!("no such command: {words:?}"),
    }
}

fn published(bed: &Bed, out: &mut String) {
    let ports = |holder: &Value| listed(&holder["ports"], |port| port["port"].to_string());
    for endpoints in bed.list("endpoints") {
        writeln!(out, "endpoints {}", text(&endpoints["metadata"]["name"])).unwrap();
        for subset in items(&endpoints["subsets"]) {
            let [ready, unready] = ["addresses", "notReadyAddresses"]
                .map(|list| listed(&subset[list], |address| text(&address["ip"]).to_owned()));
            writeln!(
                out,
                "  ports [{}] ready [{ready}] unready [{unready}]",
                ports(subset)
            )
            .unwrap();
        }
    }
    let endpoint = |endpoint: &Value| {
        let mut shown = text(&endpoint["addresses"][0]).to_owned();
        shown += if endpoint["conditions"]["ready"] == true {
            ""
        } else {
            "(unready)"
        };
        for (_, hint) in entries(&endpoint["hints"]) {
            write!(shown, ">{}", text(&hint[0]["name"])).unwrap();
        }
        shown
    };
    let slices = bed.list("discovery.k8s.io/endpointslices").into_iter();
    let mut lines = Vec::from_iter(slices.map(|slice| {
        let owner = &slice["metadata"]["ownerReferences"][0];
        let [kind, name, family] =
            [&owner["kind"], &owner["name"], &slice["addressType"]].map(text);
        let endpoints = listed(&slice["endpoints"], endpoint);
        format!(
            "slice of {kind} {name}: {family} ports [{}] [{endpoints}]\n",
            ports(&slice)
        )
    }));
    lines.sort();
    out.extend(lines);
}

fn listed(list: &Value, show: impl Fn(&Value) -> String) -> String {
    if items(list).len() > MAX_SHOWN {
        return format!("{} of them", items(list).len());
    }
    let mut shown = Vec::from_iter(items(list).iter().map(show));
    shown.sort();
    shown.join(" ")
}
