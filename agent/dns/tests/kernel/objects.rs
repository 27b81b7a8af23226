//! Builds clusters from Kubernetes JSON, and prints responses for comparison. Shared with the unit tests.

use agent_network::cluster::{Cluster, ENDPOINT_SLICES, ObjectName, SERVICES};
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, Record};
use serde_json::{Value, json};

fn set(cluster: &mut Cluster, resource: &str, name: &str, object: Option<Value>) {
    let (namespace, name) = name.split_once('/').unwrap();
    let json = object.map(|object| object.to_string().into_bytes());
    let name = ObjectName::new(namespace, name);
    cluster.set(resource, name, json.as_deref()).unwrap();
}

/// `name` is `namespace/name`.
pub fn set_service(cluster: &mut Cluster, name: &str, spec: Option<Value>) {
    let object = spec.map(|spec| json!({"spec": spec}));
    set(cluster, SERVICES, name, object);
}

/// `name` is `namespace/service.suffix`. An endpoint is `address` or `hostname=address`, after `!` if it is not ready.
pub fn set_slice(cluster: &mut Cluster, name: &str, ports: Value, endpoints: &str) {
    let endpoints = endpoints.split_whitespace().map(|text| {
        let ready = !text.starts_with('!');
        let mut parts = text.trim_start_matches('!').rsplit('=');
        json!({"addresses": [parts.next()], "hostname": parts.next(), "conditions": {"ready": ready}})
    });
    let service = name.split(['/', '.']).nth(1);
    let object = json!({
        "metadata": {"labels": {"kubernetes.io/service-name": service}},
        "ports": ports,
        "endpoints": endpoints.collect::<Vec<_>>(),
    });
    set(cluster, ENDPOINT_SLICES, name, Some(object));
}

/// From `TYPE name`, in which `@` stands for `cluster.local`, or from `TYPE address` for a reverse name.
pub fn query(text: &str) -> Message {
    let (record_type, name) = text.split_once(' ').unwrap();
    let name = match name.parse::<std::net::IpAddr>() {
        Ok(address) => Name::from(address),
        Err(_) => Name::from_ascii(name.replace('@', "cluster.local") + ".").unwrap(),
    };
    let mut message = Message::query();
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(name, record_type.parse().unwrap()));
    message
}

/// The response code and the sorted answers, then the types of the authority records after `auth`, and the additional records after `+`.
pub fn summary(response: &Message) -> String {
    let list = |records: &[Record], show: fn(&Record) -> String| {
        let mut texts: Vec<_> = records.iter().map(show).collect();
        texts.sort();
        texts.join(", ")
    };
    #[rustfmt::skip]
    let sections = [
        (" ", list(&response.answers, |r| format!("{} {}", r.record_type(), r.data))),
        (" auth ", list(&response.authorities, |r| r.record_type().to_string())),
        (" + ", list(&response.additionals, |r| format!("{} {}", r.name, r.data))),
    ];
    let mut text = format!("{:?}", response.response_code);
    for (separator, section) in sections.iter().filter(|(_, section)| !section.is_empty()) {
        text = text + separator + section;
    }
    text.replace("cluster.local.", "@")
}
