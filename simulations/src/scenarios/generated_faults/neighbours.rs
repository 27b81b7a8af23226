//! Workloads that have nothing to do with a release, or that call it without failing.

use serde_json::{Value, json};

use super::application::{named, object};
use crate::fakes::SimRng;

/// More than the diagnosis reads of one workload.
const ROUTES: usize = 600;
const SERVICES: usize = 20;

/// A Deployment whose program is always ready.
fn deployment(name: &str, container: &Value, pool: &str) -> Value {
    let labels = json!({"app": "batch", "name": name});
    let mut container = container.clone();
    container["name"] = "main".into();
    container["image"] = "batch".into();
    container["resources"] = json!({"requests": {"memory": "16Mi"}, "limits": {"memory": "64Mi"}});

    let pod = json!({"containers": [container], "nodeSelector": {"pool": pool}});
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let spec = json!({"selector": {"matchLabels": labels}, "template": template});
    object("Deployment", name, &json!({"spec": spec}))
}

/// The namespace `edge`, with a client of the Service `callee` in `shop`. It may also have a large proxy, and workloads that fail.
pub fn draw(rng: &SimRng, callee: &str) -> Vec<Value> {
    let address = json!({"env": [{"name": "URL", "value": format!("http://{callee}.shop:80")}]});
    let mut objects = vec![deployment("client", &address, "shared")];

    if rng.below(2) == 0 {
        let spec = json!({"spec": {"selector": {"name": "proxy"}, "ports": [{"port": 80}]}});
        objects.extend((0..SERVICES).map(|it| object("Service", &format!("s{it}"), &spec)));
        let routes = String::from_iter((0..ROUTES).map(|it| format!("http://s{it}:80 ")));
        objects.push(object(
            "ConfigMap",
            "routes",
            &json!({"data": {"routes": routes}}),
        ));
        let reads = json!({"envFrom": [{"configMapRef": {"name": "routes"}}]});
        objects.push(deployment("proxy", &reads, "shared"));
    }
    if rng.below(2) == 0 {
        objects.push(deployment("homeless", &json!({}), "nowhere"));
        let reads = json!({"envFrom": [{"secretRef": {"name": "absent"}}]});
        objects.push(deployment("needy", &reads, "shared"));
    }

    for object in &mut objects {
        object["metadata"]["namespace"] = "edge".into();
    }
    objects.push(named("Namespace", "edge"));
    objects
}
