//! The Endpoints object of `default/kubernetes`, for clients that do not read EndpointSlices.

use super::slices::{NAMESPACE, SERVICE, Servers};
use eventstore::{Key, View};
use serde_json::{Value, json};
use types::write::Operation;

/// None if the stored object is right.
pub(super) fn write(view: &View, servers: &Servers) -> Option<(Key, Operation)> {
    let key = Key::new("endpoints", NAMESPACE, SERVICE);
    let stored = view.get(&key).map(|object| object.to_value());
    Some((key, operation(stored, servers)?))
}

fn operation(stored: Option<Value>, servers: &Servers) -> Option<Operation> {
    let live = servers.iter().filter(|(_, live)| !live.is_empty());
    let subsets = Vec::from_iter(live.map(|(port, live)| {
        let addresses = Vec::from_iter(live.iter().map(|ip| json!({"ip": ip})));
        json!({"addresses": addresses, "ports": [{"name": "https", "port": port, "protocol": "TCP"}]})
    }));
    match stored {
        _ if subsets.is_empty() => None,
        Some(stored) if stored["subsets"].as_array() == Some(&subsets) => None,
        Some(mut stored) => {
            stored["subsets"] = subsets.into();
            Some(Operation::Update(stored))
        }
        None => {
            let labels = json!({"endpointslice.kubernetes.io/skip-mirror": "true"});
            let metadata = json!({"name": SERVICE, "namespace": NAMESPACE, "labels": labels});
            Some(Operation::Create(
                json!({"kind": "Endpoints", "apiVersion": "v1", "metadata": metadata, "subsets": subsets}),
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn live_servers_are_listed_and_written_only_when_they_change() {
        let servers =
            |last: u8| Servers::from([(6443, [[10, 0, 0, last].into()].into()), (7443, [].into())]);
        let Some(Operation::Create(created)) = operation(None, &servers(1)) else {
            panic!("nothing is created");
        };
        assert_eq!(
            created["subsets"],
            json!([{"addresses": [{"ip": "10.0.0.1"}], "ports": [{"name": "https", "port": 6443, "protocol": "TCP"}]}])
        );
        assert_eq!(operation(Some(created.clone()), &servers(1)), None);
        assert_matches!(
            operation(Some(created), &servers(2)),
            Some(Operation::Update(_))
        );
    }
}
