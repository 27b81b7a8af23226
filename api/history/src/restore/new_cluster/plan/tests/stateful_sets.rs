//! A StatefulSet in a new cluster.

use super::*;

/// Without `currentRevision`, the pods below a partition would come back with the canary's template.
#[test]
fn a_stateful_set_keeps_its_current_revision_and_its_history() {
    for keep_workloads in [false, true] {
        let status = json!({"replicas": 1, "currentRevision": "db-1", "updateRevision": "db-2"});
        let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": {"replicas": 1}, "status": status});
        let mut state = after(vec![object("apps/statefulsets", "shop", "db", set)]);
        let get = |state: &State, resource: &str, name: &str| {
            state.view().get(&Key::new(resource, "shop", name)).cloned()
        };
        let uid = get(&state, "apps/statefulsets", "db").unwrap().uid();
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "controller": true, "uid": uid});
        for number in [1, 2] {
            let revision = json!({
                "apiVersion": "apps/v1", "kind": "ControllerRevision", "metadata": {"ownerReferences": [owner]},
                "data": {"spec": {"template": {}}}, "revision": number,
            });
            let name = format!("db-{number}");
            take(
                &mut state,
                object("apps/controllerrevisions", "shop", &name, revision),
            );
        }
        take(
            &mut state,
            object("pods", "shop", "db-0", pod(Some(&owner))),
        );
        let (then, was) = (all(&state), state.clone());
        let steps = |state: &State| {
            plan(
                &Catalog::builtin(),
                &then,
                state.view(),
                &context(),
                keep_workloads,
            )
            .unwrap()
        };
        for step in steps(&state) {
            take(&mut state, Command::Objects(step));
        }
        assert!(steps(&state).is_empty());

        let set = get(&state, "apps/statefulsets", "db").unwrap();
        assert_eq!((set.uid(), &set.to_value()["status"]), (uid, &status));
        for name in ["db-1", "db-2"] {
            let [old, new] = [&was, &state].map(|state| {
                get(state, "apps/controllerrevisions", name)
                    .unwrap()
                    .to_value()
            });
            for field in ["/data", "/revision", "/metadata/ownerReferences"] {
                assert_eq!(new.pointer(field), old.pointer(field), "{name} {field}");
            }
        }
        let [old, new] =
            [&was, &state].map(|state| get(state, "pods", "db-0").map(|pod| pod.uid()));
        assert_eq!(new, old.filter(|_| keep_workloads));
    }
}
