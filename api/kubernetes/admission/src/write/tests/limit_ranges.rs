//! LimitRanger: defaults and their annotation, and the bounds of containers, pods, resizes and claims.

use super::*;
use kinds::testing::yaml;

fn limited(limit: &str) -> Cluster {
    let mut cluster = Cluster::new(Origin::Client);
    let fields = format!("{{spec: {{limits: [{limit}]}}}}");
    cluster.create("limitranges", "l", &fields).unwrap();
    cluster
}

#[test]
fn containers_get_the_defaults_that_they_omit() {
    let mut cluster =
        limited("{type: Container, default: {cpu: '1', memory: 1Gi}, defaultRequest: {cpu: 100m}}");
    let spec = "{spec: {containers: [{name: a, image: i, resources: {limits: {cpu: '2'}}}], initContainers: [{name: b, image: i}]}}";
    let pod = cluster.create("pods", "p", spec).unwrap();
    assert_eq!(
        ["containers", "initContainers"].map(|list| pod["spec"][list][0]["resources"].clone()),
        [
            yaml("{limits: {cpu: '2', memory: 1Gi}, requests: {cpu: '2', memory: 1Gi}}"),
            yaml("{limits: {cpu: '1', memory: 1Gi}, requests: {cpu: 100m, memory: 1Gi}}")
        ]
    );
    assert_eq!(
        pod["metadata"]["annotations"]["kubernetes.io/limit-ranger"],
        "LimitRanger plugin set: memory request for container a; memory limit for container a; \
         cpu, memory request for init container b; cpu, memory limit for init container b"
    );
    assert_eq!(pod["status"]["qosClass"], "Burstable");
}

#[test]
fn containers_and_pods_are_held_to_the_bounds() {
    let container =
        "{type: Container, min: {cpu: 100m}, max: {cpu: '1'}, maxLimitRequestRatio: {cpu: '4'}}";
    let pod = "{type: Pod, min: {cpu: 100m}, max: {cpu: '1'}}";
    // The range, the resources of each of two containers, and the refusal.
    for (limit, resources, why) in [
        (container, "{requests: {cpu: 250m}}", ""),
        (
            container,
            "{limits: {cpu: 50m}}",
            "minimum cpu usage per Container is 100m, but request is 50m",
        ),
        (
            container,
            "{limits: {cpu: '2'}}",
            "maximum cpu usage per Container is 1, but limit is 2",
        ),
        (
            container,
            "{requests: {cpu: 200m}}",
            "cpu max limit to request ratio per Container is 4, but provided ratio is 5.000000",
        ),
        (pod, "{limits: {cpu: 500m}}", ""),
        (
            pod,
            "{limits: {cpu: 600m}}",
            "maximum cpu usage per Pod is 1, but limit is 1200m",
        ),
        (
            pod,
            "{}",
            "[minimum cpu usage per Pod is 100m.  No request is specified, maximum cpu usage per Pod is 1.  No limit is specified]",
        ),
    ] {
        let both =
            ["a", "b"].map(|name| format!("{{name: {name}, image: i, resources: {resources}}}"));
        let spec = format!("{{spec: {{containers: [{}]}}}}", both.join(", "));
        let refusal = limited(limit).create("pods", "p", &spec).err();
        let expected = (!why.is_empty()).then(|| format!("pods \"p\" is forbidden: {why}"));
        assert_eq!(refusal, expected, "{limit} {resources}");
    }
}

#[test]
fn a_resize_is_held_to_the_bounds() {
    let mut cluster = limited("{type: Container, max: {cpu: '1'}}");
    cluster.commit(create_pod("p")).unwrap();
    for (cpu, expected) in [("2", Err(Stage::Admission)), ("500m", Ok(()))] {
        let mut pod = cluster.get("pods", "p");
        pod["spec"]["containers"][0]["resources"] =
            json!({"requests": {"cpu": cpu}, "limits": {"cpu": cpu}});
        let part = Some(kinds::kind::Subresource::Resize);
        let resize = Write {
            part,
            ..write("pods", "p", Update(pod))
        };
        assert_eq!(cluster.commit(vec![resize]).map(drop), expected);
    }
}

#[test]
fn claims_are_held_to_the_bounds() {
    for (size, why) in [
        ("1Gi", ""),
        (
            "1Mi",
            "minimum storage usage per PersistentVolumeClaim is 1Gi, but request is 1Mi",
        ),
        (
            "3Gi",
            "maximum storage usage per PersistentVolumeClaim is 2Gi, but request is 3Gi",
        ),
    ] {
        let mut cluster =
            limited("{type: PersistentVolumeClaim, min: {storage: 1Gi}, max: {storage: 2Gi}}");
        let spec = format!(
            "{{spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: {size}}}}}}}}}"
        );
        let refusal = cluster.create("persistentvolumeclaims", "c", &spec).err();
        let expected =
            (!why.is_empty()).then(|| format!("persistentvolumeclaims \"c\" is forbidden: {why}"));
        assert_eq!(refusal, expected);
    }
}
