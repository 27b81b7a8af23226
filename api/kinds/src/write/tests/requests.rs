//! The plugins for certificate signing requests and device claims.

use super::*;
use crate::kind::Subresource;
use crate::resources::certificates::request::{RESOURCE, tests::fields};
use crate::resources::sample::patched;

#[test]
fn a_signing_request_records_who_asked_and_is_approved_by_its_subresource() {
    let mut cluster = Cluster::new(Origin::Client);
    cluster.env.actor = Actor::User {
        user: "ann".into(),
        groups: vec!["ops".into()],
        impersonator: None,
        client: "".into(),
        address: "".into(),
    };
    let forged = patched(
        &patched(&named("a"), &fields("a.io/a")),
        "{metadata: {namespace: null}, spec: {username: root, uid: '0'}}",
    );
    let created = cluster.submit(RESOURCE, "a", Create(forged)).unwrap();
    assert_eq!(
        patched(
            &created,
            "{spec: {username: ann, groups: [ops], uid: null}}"
        ),
        created
    );
    let refusal = cluster
        .create(
            RESOURCE,
            "b",
            &fields("kubernetes.io/kube-apiserver-client"),
        )
        .unwrap_err();
    assert!(
        refusal.contains("with system:masters group is not allowed"),
        "{refusal}"
    );

    let approved = patched(
        &cluster.find(RESOURCE, "a").unwrap(),
        "{status: {conditions: [{type: Approved, status: 'True'}]}}",
    );
    for (part, changes) in [(None, 0), (Some(Subresource::Approval), 1)] {
        let write = Write {
            key: Key::new(RESOURCE, "", "a"),
            part,
            ..write(RESOURCE, "a", Update(approved.clone()))
        };
        assert_eq!(
            cluster
                .prepare(cluster.overlay(), vec![write])
                .unwrap()
                .changes
                .len(),
            changes
        );
    }
}

#[test]
fn admin_access_to_devices_needs_a_labelled_namespace() {
    let mut cluster = Cluster::new(Origin::Client);
    let spec = "{spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a, adminAccess: true}}]}}}";
    let objects = [
        ("resource.k8s.io/resourceclaims", spec.to_owned()),
        (
            "resource.k8s.io/resourceclaimtemplates",
            format!("{{spec: {spec}}}"),
        ),
    ];
    for (resource, fields) in &objects {
        assert!(
            cluster
                .create(resource, "a", fields)
                .unwrap_err()
                .contains("admin access to devices requires")
        );
    }
    let labelled = patched(
        &named("default"),
        "{metadata: {labels: {resource.kubernetes.io/admin-access: 'true'}}}",
    );
    cluster.store(Key::namespace_object("default"), &labelled);
    for (resource, fields) in &objects {
        cluster.create(resource, "a", fields).unwrap();
    }
}
