//! What only a new cluster gets, in the event that creates `kube-system`: the Service `kube-dns`, and the collection of aggregated objects.
//!
//! An upgraded cluster may have its own DNS Service, and objects that nothing has collected so far.

use admission::write::claims;
use apiserver::registry::{Plan, Registry, WriteError};
use apiserver::server_write;
use eventstore::{Intent, Key, View};
use reconcilers::aggregated::ENABLED;
use serde_json::{Value, json};
use std::net::IpAddr;
use types::write::Operation;

const NAMESPACE: &str = "kube-system";
const DNS: &str = "kube-dns";

pub(super) async fn ensure(registry: &Registry, service_cidr: &str) -> Result<(), WriteError> {
    let mut planner = |view: &View| {
        let (key, mut objects) = (Key::namespace_object(NAMESPACE), Vec::new());
        if view.get(&key).is_none() {
            let metadata = json!({"name": NAMESPACE, "annotations": {ENABLED: "true"}});
            objects.push((
                key,
                json!({"kind": "Namespace", "apiVersion": "v1", "metadata": metadata}),
            ));
            objects.extend(
                claims::dns_service_address(service_cidr)?
                    .map(|address| (Key::new("services", NAMESPACE, DNS), dns_service(address))),
            );
        }
        let writes = objects
            .into_iter()
            .map(|(key, object)| registry.resolve(key, Operation::Create(object)));
        Ok(Plan::new(Intent::Create, writes.collect::<Result<_, _>>()?))
    };
    server_write::objects(registry, &mut planner).await
}

/// While it selects no ready pod, each agent answers for it.
fn dns_service(address: IpAddr) -> Value {
    json!({
        "kind": "Service", "apiVersion": "v1",
        "metadata": {"name": DNS, "namespace": NAMESPACE, "labels": {"k8s-app": DNS}},
        "spec": {
            "selector": {"k8s-app": DNS}, "clusterIP": address,
            "ports": [{"name": "dns", "protocol": "UDP", "port": 53}, {"name": "dns-tcp", "protocol": "TCP", "port": 53}],
        },
    })
}
