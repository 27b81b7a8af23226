//! The security contexts that the runtime gets.

use super::*;
use serde_json::{Value, json};

fn pod(annotations: Value, shared: Value, own: Value) -> Pod {
    Pod::parse(&json!({
        "metadata": {"annotations": annotations},
        "spec": {"securityContext": shared, "containers": [{"name": "c", "securityContext": own}]},
    }))
    .unwrap()
}

fn context(pod: &Pod, image: &Image) -> cri::LinuxContainerSecurityContext {
    let node = NodeFeatures {
        app_armor: true,
        se_linux: true,
        seccomp_dir: "/data/seccomp".into(),
        ..NodeFeatures::default()
    };
    container(pod, &pod.spec.containers[0], image, &node)
}

#[test]
fn the_image_supplies_a_missing_user() {
    let image = |uid, username: &str, gid| Image {
        uid,
        username: username.into(),
        gid,
        ..Image::default()
    };
    for (own, image, expected) in [
        (json!({}), image(None, "", None), (Some(0), "", None)),
        (
            json!({"runAsGroup": 5}),
            image(None, "", None),
            (Some(0), "", Some(5)),
        ),
        (
            json!({"runAsGroup": 5}),
            image(None, "app", Some(8)),
            (None, "app", Some(5)),
        ),
        (
            json!({}),
            image(Some(7), "", Some(8)),
            (Some(7), "", Some(8)),
        ),
        (
            json!({"runAsUser": 6}),
            image(None, "app", Some(8)),
            (Some(6), "", None),
        ),
    ] {
        let found = context(&pod(json!({}), json!({}), own), &image);
        let (user, group) = (
            found.run_as_user.map(|id| id.value),
            found.run_as_group.map(|id| id.value),
        );
        assert_eq!((user, found.run_as_username.as_str(), group), expected);
    }
}

#[test]
fn app_armor_prefers_the_container_then_the_annotation_then_the_pod() {
    let annotation = json!({"container.apparmor.security.beta.kubernetes.io/c": "localhost/a"});
    let field = |kind: &str| json!({"appArmorProfile": {"type": kind}});
    for (annotations, own, expected) in [
        (json!({}), json!({}), (ProfileType::RuntimeDefault, "")),
        (annotation.clone(), json!({}), (ProfileType::Localhost, "a")),
        (
            annotation,
            field("Unconfined"),
            (ProfileType::Unconfined, ""),
        ),
    ] {
        let pod = pod(annotations, field("RuntimeDefault"), own);
        let found = context(&pod, &Image::default()).apparmor.unwrap();
        assert_eq!(
            (found.profile_type(), found.localhost_ref.as_str()),
            expected
        );
    }
}

#[test]
fn pod_settings_reach_the_container() {
    let shared = json!({
        "seccompProfile": {"type": "Localhost", "localhostProfile": "a/b.json"},
        "seLinuxOptions": {"level": "s0:c1,c2"},
        "supplementalGroupsPolicy": "Strict",
    });
    let found = context(&pod(json!({}), shared, json!({})), &Image::default());
    assert_eq!(
        found.supplemental_groups_policy(),
        cri::SupplementalGroupsPolicy::Strict
    );
    assert_eq!(
        found.seccomp.unwrap().localhost_ref,
        "/data/seccomp/a/b.json"
    );
    assert_eq!(found.selinux_options.unwrap().level, "s0:c1,c2");
}

#[test]
fn the_node_chooses_a_missing_seccomp_profile() {
    let unconfined = json!({"seccompProfile": {"type": "Unconfined"}});
    for (own, seccomp_default, expected) in [
        (json!({}), false, ProfileType::Unconfined),
        (json!({}), true, ProfileType::RuntimeDefault),
        (unconfined, true, ProfileType::Unconfined),
    ] {
        let (pod, mut node) = (pod(json!({}), json!({}), own), NodeFeatures::default());
        node.options.seccomp_default = seccomp_default;
        let found = container(&pod, &pod.spec.containers[0], &Image::default(), &node);
        assert_eq!(found.seccomp.unwrap().profile_type(), expected);
    }
}

#[test]
fn a_non_root_user_must_be_a_valid_number() {
    for (own, uid, username, expected) in [
        (json!({"runAsUser": 1}), Some(0), "", "passes"),
        (json!({"runAsNonRoot": false}), None, "", "passes"),
        (json!({}), Some(7), "", "passes"),
        (
            json!({"runAsUser": 0}),
            Some(7),
            "",
            "breaks non-root policy (pod: ",
        ),
        (json!({}), None, "", "will run as root"),
        (json!({}), None, "app", "non-numeric user (app)"),
        (json!({}), Some(1 << 32), "", "invalid user id"),
    ] {
        let pod = pod(json!({}), json!({"runAsNonRoot": true}), own);
        let image = Image {
            uid,
            username: username.into(),
            ..Image::default()
        };
        let found = check_non_root(&pod, &pod.spec.containers[0], &image);
        let found = found.err().unwrap_or("passes".to_owned());
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn proc_is_masked_unless_asked_otherwise() {
    for (mode, masked) in [
        (json!(null), true),
        (json!("Default"), true),
        (json!("Unmasked"), false),
    ] {
        let found = context(
            &pod(json!({}), json!({}), json!({"procMount": mode})),
            &Image::default(),
        );
        assert_eq!(found.masked_paths.contains(&"/proc/kcore".into()), masked);
        assert_eq!(found.readonly_paths.contains(&"/proc/sys".into()), masked);
    }
}
