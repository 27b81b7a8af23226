//! An eviction holds only while the pods that its budget needs stay healthy.

use super::*;
use kinds::resources::policy::eviction::remaining_pods;

#[test]
fn an_eviction_is_rejected_if_a_needed_pod_fails_first() {
    let mut cluster = Cluster::new(Origin::Client);
    let with_health = |name: &str, app: &str, ready: &str| {
        let mut pod = pod(name);
        pod["metadata"]["labels"] = json!({ "app": app });
        pod["status"] = json!({"conditions": [{"type": "Ready", "status": ready}]});
        pod
    };
    for (name, app) in [("a", "web"), ("b", "web"), ("other", "db")] {
        cluster.store(key("pods", name), &with_health(name, app, "True"));
    }
    let budget = json!({"metadata": {"name": "pdb"}, "spec": {"selector": {"matchLabels": {"app": "web"}}}, "status": {"desiredHealthy": 1}});
    let evict = |cluster: &Cluster| {
        let pods = cluster.state.view().list("pods", None).map(AsRef::as_ref);
        let others = pods.filter(|pod: &&eventstore::Object| pod.key.name != "a");
        let expectations = remaining_pods(&budget, &cluster.get("pods", "a"), others)?;
        let delete = write("pods", "a", Delete(DeleteOptions::default()));
        let writes = vec![Write {
            expectations,
            ..delete
        }];
        Checked::Ok(cluster.prepare(cluster.overlay(), writes).unwrap())
    };
    let admitted = evict(&cluster).unwrap();
    cluster.store(key("pods", "b"), &with_health("b", "web", "False"));
    assert!(!cluster.apply(admitted.expectations, Command::Objects(admitted.changes)));
    assert_eq!(
        evict(&cluster).err().unwrap().details["causes"][0]["message"],
        "The disruption budget pdb needs 1 healthy pods and has 1 currently"
    );
}
