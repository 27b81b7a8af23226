//! The warning for an implausible replica count.

use super::*;
use kinds::testing::template;

#[test]
fn a_huge_replica_count_gets_a_warning_on_create_update_and_scale() {
    let labels = json!({"app": "a"});
    for (resource, selector) in [
        ("apps/deployments", json!({"matchLabels": labels})),
        ("apps/replicasets", json!({"matchLabels": labels})),
        ("apps/statefulsets", json!({"matchLabels": labels})),
        ("replicationcontrollers", labels.clone()),
    ] {
        let mut cluster = Cluster::new(Origin::Client);
        let warnings = |cluster: &Cluster, operation: Operation| {
            let mut transaction = Transaction::new(&cluster.env, cluster.overlay());
            let written = transaction.write(write(resource, "w", operation));
            written.unwrap().warnings
        };
        let mut object = named("w");
        object["spec"] =
            json!({"replicas": 150_000, "selector": selector, "template": template("Always")});
        assert_eq!(warnings(&cluster, Create(object.clone())), [""; 0]);
        let huge = |mut object: Value| {
            object["spec"]["replicas"] = json!(i32::MAX);
            object
        };
        let expected = [
            "spec.replicas: 2147483647 is more than the 150000 pods that a cluster is designed for; \
             pods are created only while fewer than 5000 of them are unscheduled",
        ];
        assert_eq!(warnings(&cluster, Create(huge(object.clone()))), expected);
        cluster
            .commit(vec![write(resource, "w", Create(object))])
            .unwrap();
        for operation in [Update, Operation::Scale] {
            let operation = operation(huge(cluster.get(resource, "w")));
            assert_eq!(warnings(&cluster, operation), expected, "{resource}");
        }
    }
}
