//! Plans for volumes and their claims.

use super::*;
use crate::restore::new_cluster::volume_data::unclaimed;
use crate::restore::volumes::CLAIMS;

fn claim_key(name: &str) -> Key {
    Key::new(CLAIMS, "shop", name)
}

/// Writes a claim and its volume, whose policy is Delete.
fn bind(state: &mut State, claim: &str, volume: &str, owners: Value) {
    let body = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"ownerReferences": owners},
        "spec": {"volumeName": volume}, "status": {"phase": "Bound"},
    });
    take(state, object(CLAIMS, "shop", claim, body));
    let uid = state.view().get(&claim_key(claim)).unwrap().uid();
    let body = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "status": {"phase": "Bound"},
        "spec": {"persistentVolumeReclaimPolicy": "Delete", "claimRef": {"namespace": "shop", "name": claim, "uid": uid}},
    });
    take(state, object(VOLUMES, "", volume, body));
}

fn remove(state: &mut State, key: Key) {
    take(
        state,
        Command::Objects(vec![change(&key, Mutation::Remove)]),
    );
}

#[test]
fn a_volume_is_bound_to_its_claim_or_retained() {
    for keep_workloads in [false, true] {
        let mut state = after(vec![object("pods", "shop", "done", ended("Succeeded"))]);
        let done = Key::new("pods", "shop", "done");
        let uid = state.view().get(&done).unwrap().uid();
        let owner = json!([{"apiVersion": "v1", "kind": "Pod", "name": "done", "uid": uid, "controller": true}]);
        bind(&mut state, "ephemeral", "ephemeral", owner);
        for name in [
            "both-deleted",
            "claim-deleted",
            "released",
            "replaced",
            "same",
        ] {
            bind(&mut state, name, name, json!([]));
        }
        remove(&mut state, claim_key("released"));
        let then = all(&state);
        for name in ["both-deleted", "claim-deleted", "replaced"] {
            remove(&mut state, claim_key(name));
        }
        remove(&mut state, Key::new(VOLUMES, "", "both-deleted"));
        remove(&mut state, done);
        bind(&mut state, "replaced", "replacement", json!([]));
        bind(&mut state, "later", "later", json!([]));

        for plans in 0.. {
            assert!(plans < 5, "the plans do not converge");
            let catalog = Catalog::builtin();
            let steps = plan(&catalog, &then, state.view(), &context(), keep_workloads).unwrap();
            if steps.is_empty() {
                break;
            }
            for step in steps {
                take(&mut state, Command::Objects(step));
            }
        }
        let view = state.view();
        let shown = view.list(VOLUMES, None).map(|volume| {
            let (name, spec) = (&volume.key.name, volume.to_value()["spec"].take());
            let claim = view.get(&claim_key(spec["claimRef"]["name"].as_str().unwrap()));
            let is_bound = claim.is_some_and(|claim| {
                spec["claimRef"]["uid"] == claim.uid().to_string()
                    && claim.to_value()["spec"]["volumeName"] == name.as_str()
            });
            assert!(spec["claimRef"]["uid"].is_string(), "{name}");
            let policy = spec["persistentVolumeReclaimPolicy"].as_str().unwrap();
            format!("{name} {policy} {is_bound}")
        });
        // Running pods have the replacement mounted.
        let (replaced, replacement, spare) = match keep_workloads {
            true => (
                "replaced Retain false",
                "replacement Retain true",
                "replaced",
            ),
            false => (
                "replaced Delete true",
                "replacement Retain false",
                "replacement",
            ),
        };
        let expected = [
            "both-deleted Delete true",
            "claim-deleted Delete true",
            "ephemeral Retain false",
            "later Retain false",
            "released Retain false",
            replaced,
            replacement,
            "same Delete true",
        ];
        assert_eq!(shown.collect::<Vec<_>>(), expected);
        assert_eq!(unclaimed(view), ["ephemeral", "later", "released", spare]);
    }
}
