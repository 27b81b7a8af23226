//! The plugins for certificate signing requests and device claims.

use super::*;
use kinds::kind::Subresource;
use kinds::resources::certificates::request::RESOURCE;
use kinds::testing::patched;
use kinds::testing::signing_request::fields;
use types::access::{Access, Decision, Requester, User};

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

/// A user who may do one verb to one signer.
struct Entitled(User, &'static str, &'static str);

impl Requester for Entitled {
    fn user(&self) -> &User {
        &self.0
    }

    fn decide(&self, _: &User, access: &Access) -> Decision {
        if (&*access.verb, &*access.resource, &*access.name) == (self.1, "signers", self.2) {
            Decision::Allow(String::new())
        } else {
            Decision::NoOpinion(String::new())
        }
    }

    fn annotate(&self, _: &str, _: String) {}
}

#[test]
fn approving_and_signing_need_a_right_on_the_signer() {
    let ann = User {
        name: "ann".into(),
        uid: "7".into(),
        extra: [("scope".to_owned(), vec!["a".to_owned()])].into(),
        ..User::default()
    };
    let mut cluster = Cluster::new(Origin::Client);
    cluster.env.requester = Some(Arc::new(Entitled(ann.clone(), "", "")));
    let request = patched(&named("a"), &fields("a.io/a"));
    let request = patched(&request, "{metadata: {namespace: null}}");
    let created = cluster.submit(RESOURCE, "a", Create(request)).unwrap();
    let identity = "{spec: {username: ann, uid: '7', extra: {scope: [a]}}}";
    assert_eq!(patched(&created, identity), created);

    let stored = cluster.find(RESOURCE, "a").unwrap();
    let approve = "{status: {conditions: [{type: Approved, status: 'True'}]}}";
    let fail = "{status: {conditions: [{type: Failed, status: 'True'}]}}";
    // The right that ann has, her change, and the verb that is refused.
    for (verb, signer, patch, refused) in [
        ("approve", "a.io/a", approve, None),
        ("approve", "a.io/*", approve, None),
        ("approve", "a.io/b", approve, Some("approve")),
        ("sign", "a.io/a", approve, Some("approve")),
        ("sign", "a.io/a", fail, None),
        ("sign", "a.io/*", fail, None),
        ("approve", "a.io/a", fail, Some("sign")),
        ("", "", "{metadata: {annotations: {a: b}}}", None),
    ] {
        cluster.env.requester = Some(Arc::new(Entitled(ann.clone(), verb, signer)));
        let (part, operation) = if patch == approve {
            (Some(Subresource::Approval), Update(patched(&stored, patch)))
        } else {
            (None, Operation::Status(patched(&stored, patch)))
        };
        let write = Write {
            key: Key::new(RESOURCE, "", "a"),
            part,
            ..write(RESOURCE, "a", operation)
        };
        let refusal = cluster.prepare(cluster.overlay(), vec![write]).err();
        let expected = refused.map(|verb| {
            format!(
                "certificatesigningrequests.certificates.k8s.io \"a\" is forbidden: user not permitted to {verb} requests with signerName \"a.io/a\""
            )
        });
        let refusal = refusal.map(|refusal| refusal.to_string());
        assert_eq!(refusal, expected, "{verb} {signer} {patch}");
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

#[test]
fn a_restored_slice_must_cover_what_claims_hold() {
    const SLICES: &str = "resource.k8s.io/resourceslices";
    let pool = "driver: d.test, nodeName: n1, pool: {name: n1, resourceSliceCount: 2}";
    let counters = |memory: u8| {
        format!(
            "{{spec: {{{pool}, sharedCounters: [{{name: gpu, counters: {{memory: {{value: '{memory}'}}}}}}]}}}}"
        )
    };
    let devices = |name: &str, is_shared: bool, cores: u8| {
        let consumed = "consumesCounters: [{counterSet: gpu, counters: {memory: {value: '2'}}}]";
        let device = format!(
            "name: {name}, allowMultipleAllocations: {is_shared}, capacity: {{cores: {{value: '{cores}'}}}}"
        );
        format!("{{spec: {{{pool}, devices: [{{{device}, {consumed}}}]}}}}")
    };
    let share = "{status: {allocation: {devices: {results: [{driver: d.test, pool: n1, device: d0, consumedCapacity: {cores: '2'}}]}}}}";

    // The number of claims, the slice, its restored version, and what that lacks.
    for (claims, slice, version, lacking) in [
        (2, "counters", counters(2), None),
        (2, "counters", counters(1), Some("the counter gpu/memory")),
        (0, "counters", counters(1), None),
        (2, "devices", devices("d0", true, 4), None),
        (2, "devices", devices("d0", true, 3), Some("the device d0")),
        (2, "devices", devices("d0", false, 8), Some("the device d0")),
        (1, "devices", devices("d0", false, 8), None),
        (1, "devices", devices("d1", true, 8), Some("the device d0")),
    ] {
        let mut cluster = Cluster::new(Origin::Client);
        cluster.create(SLICES, "counters", &counters(4)).unwrap();
        cluster
            .create(SLICES, "devices", &devices("d0", true, 8))
            .unwrap();
        for name in &["a", "b"][..claims] {
            let claim = patched(&named(name), share);
            cluster.store(key("resource.k8s.io/resourceclaims", name), &claim);
        }

        cluster.env.origin = Origin::Restore;
        let restored = patched(&cluster.find(SLICES, slice).unwrap(), &version);
        match (cluster.submit(SLICES, slice, Update(restored)), lacking) {
            (Ok(_), None) => {}
            (Err(refusal), Some(what)) if refusal.contains(what) => {}
            (outcome, _) => panic!("{claims} claims and {version}: {outcome:?}"),
        }
    }
}
