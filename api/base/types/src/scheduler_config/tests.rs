//! The resolution of plugin lists. `reconcilers/tests/scripts/scheduler_profiles.txt` tests validation through the write path.

use super::*;
use serde_json::json;

fn object(profile: Value) -> Value {
    json!({"metadata": {"name": "default"}, "profiles": [profile]})
}

#[test]
fn an_extension_point_overrides_multi_point_which_overrides_the_defaults() {
    let (a, b, all) = (
        json!({"name": "A"}),
        json!({"name": "B", "weight": 7}),
        json!({"name": "*"}),
    );
    for (plugins, expected) in [
        (json!({}), vec![("A", 3), ("B", 2)]),
        (json!({"multiPoint": {"disabled": [a]}}), vec![("B", 2)]),
        (
            json!({"multiPoint": {"enabled": [a, b]}}),
            vec![("A", 1), ("B", 7)],
        ),
        (json!({"score": {"enabled": [b]}}), vec![("B", 7), ("A", 3)]),
        (
            json!({"multiPoint": {"enabled": [a]}, "score": {"disabled": [all], "enabled": [b]}}),
            vec![("B", 7)],
        ),
        (
            json!({"filter": {"disabled": [all]}}),
            vec![("A", 3), ("B", 2)],
        ),
    ] {
        let read = Configuration::read(object(json!({"plugins": plugins}))).unwrap();
        let resolved = read.profiles[0].plugins.at("score", &[("A", 3), ("B", 2)]);
        assert_eq!(resolved, expected, "{plugins}");
    }
}

#[test]
fn warns_about_settings_without_effect() {
    let mut object = object(json!({
        "schedulerName": "other",
        "plugins": {
            "multiPoint": {"enabled": [{"name": "NodeDeclaredFeatures"}], "disabled": [{"name": "SchedulingGates"}]},
            "preFilter": {"disabled": [{"name": "NodePorts"}]},
        },
        "pluginConfig": [{"name": "VolumeBinding", "args": {"bindTimeoutSeconds": 5}}],
    }));
    object["leaderElection"] = json!({"leaderElect": true});
    assert!(validate(&object).is_empty());
    assert_eq!(
        warnings(&object),
        [
            "leaderElection has no effect, because the scheduler is part of the server",
            "no profile is named default-scheduler, so pods without spec.schedulerName will stay pending",
            "profiles[0]: disabling a plugin at preFilter has no effect unless it is also disabled at filter",
            "profiles[0]: SchedulingGates cannot be disabled, and stays enabled",
            "profiles[0]: the args of VolumeBinding have no effect",
        ]
    );
}
