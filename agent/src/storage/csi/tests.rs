//! The node's side of CSI against a driver over real gRPC, with a mock in place of the server.

mod bed;

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tonic::Code;

use super::testing::{NAME, NODE_ID, ZONE_LABEL};
use crate::proto::ExpansionStep::{Failed, Finished, Infeasible, Started};
use crate::storage::volumes::is_prepared;
use bed::{Bed, eventually};

const IN_USE: &str = "kubernetes.io/csi/disks.example.com^disk-1";

fn claim_volume() -> Value {
    json!({"name": "data", "persistentVolumeClaim": {"claimName": "claim"}})
}

#[tokio::test]
async fn a_driver_registers_and_is_told_of_a_refusal() {
    let bed = Bed::start().await;
    let reported = bed.cluster().drivers[0].clone();
    assert_eq!(
        (&*reported.name, &*reported.node_id, reported.max_volumes),
        (NAME, NODE_ID, 5)
    );
    assert_eq!(reported.topology[ZONE_LABEL], "a");

    bed.cluster().refusal = "topology value collision".to_owned();
    std::fs::rename(
        bed.driver.registration_socket(),
        bed.root().join("plugins_registry/other.sock"),
    )
    .unwrap();
    eventually(|| bed.driver.log().registrations.len() > 1).await;
    let status = bed.driver.log().registrations[1].clone();
    assert_eq!(
        (status.plugin_registered, &*status.error),
        (false, "topology value collision")
    );

    std::fs::remove_file(bed.root().join("plugins_registry/other.sock")).unwrap();
    let old = bed
        .csi
        .register("old.io", &bed.driver.endpoint(), &["0.3.0".to_owned()])
        .await;
    assert!(old.err().unwrap().contains("needs 1.x"));
    let error = bed.set_up("a", claim_volume(), false).await.unwrap_err();
    assert!(
        error.ends_with("not found in the list of registered CSI drivers"),
        "{error}"
    );
    assert_eq!(bed.csi.tear_down("a").await, Ok(()));
}

#[tokio::test]
async fn a_volume_is_staged_once_after_it_is_attached() {
    let bed = Bed::start().await;
    let attached = std::mem::take(&mut bed.cluster().attachment);
    bed.cluster().driver =
        json!({"spec": {"podInfoOnMount": true, "tokenRequests": [{"audience": "vault"}]}});
    let attach = async {
        eventually(|| bed.csi.volumes_in_use().contains(IN_USE)).await;
        assert_eq!(bed.calls(), "");
        bed.cluster().attachment = attached;
    };
    let (mounted, ()) = tokio::join!(bed.set_up("a", claim_volume(), false), attach);
    mounted.unwrap();
    bed.set_up("b", claim_volume(), false).await.unwrap();
    assert_eq!(bed.calls(), "stage publish publish");
    assert!(is_prepared(&bed.dirs("a"), "data"));

    let staged = bed.driver.log().staged[0].clone();
    let published = bed.driver.log().published[0].clone();
    assert_eq!(staged.secrets["password"], "nodeStageSecretRef");
    assert_eq!(staged.publish_context["device"], "/dev/x");
    assert_eq!(staged.volume_context.len(), 1);
    assert_eq!(
        staged.volume_capability.unwrap().mount.unwrap().mount_flags,
        ["noatime"]
    );
    assert_eq!(published.staging_target_path, staged.staging_target_path);
    assert_eq!(published.secrets["password"], "nodePublishSecretRef");
    let target = bed.root().join("pods/a/volumes/kubernetes.io~csi/pv/mount");
    assert_eq!(Path::new(&published.target_path), target);
    let context =
        |key: &str| published.volume_context[&format!("csi.storage.k8s.io/{key}")].clone();
    assert_eq!([context("pod.uid"), context("ephemeral")], ["a", "false"]);
    let tokens =
        json!({"vault": {"token": "for vault", "expirationTimestamp": "1970-01-01T01:00:00Z"}});
    assert_eq!(context("serviceAccount.tokens"), tokens.to_string());

    bed.csi.tear_down("a").await.unwrap();
    assert_eq!(bed.calls(), "unpublish");
    assert!(bed.csi.volumes_in_use().contains(IN_USE) && !bed.root().join("pods/a").exists());
    bed.csi.tear_down("b").await.unwrap();
    assert_eq!(bed.calls(), "unpublish unstage");
    assert!(
        bed.csi.volumes_in_use().is_empty() && !Path::new(&staged.staging_target_path).exists()
    );
}

#[tokio::test]
async fn an_inline_volume_needs_its_mode_and_is_republished() {
    let bed = Bed::start().await;
    let inline = json!({"name": "keys", "csi": {"driver": NAME, "readOnly": true, "volumeAttributes": {"k": "v"}}});
    let error = bed.set_up("a", inline.clone(), false).await.unwrap_err();
    assert!(error.ends_with("(no CSIDriver object)"), "{error}");
    bed.cluster().driver = json!({"spec": {
        "volumeLifecycleModes": ["Ephemeral"], "requiresRepublish": true,
        "tokenRequests": [{"audience": ""}], "serviceAccountTokenInSecrets": true,
    }});
    bed.set_up("a", inline.clone(), false).await.unwrap();
    assert!(bed.csi.volumes_in_use().is_empty());
    let published = bed.driver.log().published[0].clone();
    assert!(published.readonly && published.volume_id.starts_with("csi-"));
    assert_eq!(
        published.volume_context,
        [("k".to_owned(), "v".to_owned())].into()
    );
    assert!(
        published
            .secrets
            .contains_key("csi.storage.k8s.io/serviceAccount.tokens")
    );
    assert!(bed.refresh("a", inline.clone(), false).await.is_empty());
    bed.cluster().is_down = true;
    assert!(bed.refresh("a", inline, true).await.is_empty());
    assert_eq!(bed.cluster().tokens_issued, 1);
    bed.csi.tear_down("a").await.unwrap();
    assert_eq!(bed.calls(), "publish publish unpublish");
}

#[tokio::test]
async fn a_block_volume_is_published_at_the_kubelets_path() {
    let bed = Bed::start().await;
    bed.edit(|cluster| cluster.volume["spec"]["volumeMode"] = json!("Block"));
    bed.set_up("a", claim_volume(), false).await.unwrap();
    let published = bed.driver.log().published[0].clone();
    let capability = published.volume_capability.unwrap();
    assert!(capability.block.is_some() && capability.mount.is_none());
    let devices = bed.root().join("plugins/kubernetes.io/csi/volumeDevices");
    assert_eq!(
        Path::new(&published.target_path),
        devices.join("publish/pv/a")
    );
    assert_eq!(
        Path::new(&published.staging_target_path),
        devices.join("staging/pv")
    );
    bed.csi.tear_down("a").await.unwrap();
    assert!(!devices.join("publish/pv").exists() && !devices.join("staging/pv").exists());
}

#[tokio::test]
async fn only_a_call_that_may_have_taken_effect_is_undone() {
    let bed = Bed::start().await;
    for (call, code, expected) in [
        ("stage", Code::Internal, "stage"),
        ("stage", Code::DeadlineExceeded, "stage unstage"),
        ("publish", Code::InvalidArgument, "stage publish unstage"),
        ("publish", Code::Aborted, "stage publish unpublish unstage"),
    ] {
        bed.driver.log().failures.insert(call, code);
        let error = bed.set_up("a", claim_volume(), false).await.unwrap_err();
        let cause =
            format!("for volume \"pv\" : rpc error: code = {code:?} desc = as the test asked");
        assert!(error.ends_with(&cause), "{error}");
        assert!(!is_prepared(&bed.dirs("a"), "data"));
        bed.csi.tear_down("a").await.unwrap();
        assert_eq!(bed.calls(), expected);
    }
}

#[tokio::test]
async fn a_restarted_agent_keeps_and_later_unmounts_its_volumes() {
    let mut bed = Bed::start().await;
    bed.set_up("a", claim_volume(), false).await.unwrap();
    assert_eq!(bed.calls(), "stage publish");
    bed.restart().await;
    assert!(bed.csi.volumes_in_use().contains(IN_USE));
    bed.set_up("a", claim_volume(), true).await.unwrap();
    assert_eq!(bed.calls(), "");
    // After a reboot the pod has no sandbox.
    bed.set_up("a", claim_volume(), false).await.unwrap();
    assert_eq!(bed.calls(), "stage publish");

    bed.restart().await;
    let file = Path::new(&bed.driver.log().published[0].target_path).join("file");
    std::fs::write(&file, "still mounted").unwrap();
    assert!(bed.csi.tear_down("a").await.is_err() && file.exists());
    std::fs::remove_file(file).unwrap();
    bed.driver.log().failures.insert("unstage", Code::Internal);
    assert!(bed.csi.tear_down("a").await.is_err() && bed.csi.volumes_in_use().contains(IN_USE));
    bed.csi.tear_down("a").await.unwrap();
    assert_eq!(bed.calls(), "unpublish unpublish unstage unstage");
    assert!(bed.csi.pods().is_empty());
}

#[tokio::test]
async fn a_grown_volume_is_expanded_while_in_use() {
    let bed = Bed::start().await;
    bed.set_up("a", claim_volume(), false).await.unwrap();
    assert!(bed.refresh("a", claim_volume(), true).await.is_empty());
    assert_eq!(bed.calls(), "stage publish");
    bed.edit(|cluster| {
        cluster.volume["spec"]["capacity"]["storage"] = json!("2Ki");
        cluster.claim["status"]["allocatedResourceStatuses"] =
            json!({"storage": "NodeResizePending"});
        cluster.claim["status"]["allocatedResources"] = json!({"storage": "2Ki"});
    });
    for (request, code, reason, step) in [
        ("2Ki", Some(Code::Internal), "VolumeResizeFailed", Failed),
        (
            "1500",
            Some(Code::Internal),
            "VolumeResizeFailed",
            Infeasible,
        ),
        (
            "1500",
            Some(Code::FailedPrecondition),
            "VolumeResizeFailed",
            Failed,
        ),
        (
            "2Ki",
            Some(Code::OutOfRange),
            "VolumeResizeFailed",
            Infeasible,
        ),
        ("2Ki", None, "FileSystemResizeSuccessful", Finished),
    ] {
        bed.edit(|cluster| {
            cluster.claim["spec"]["resources"] = json!({"requests": {"storage": request}})
        });
        bed.driver
            .log()
            .failures
            .extend(code.map(|code| ("expand", code)));
        assert_eq!(bed.refresh("a", claim_volume(), false).await, [reason]);
        assert_eq!(std::mem::take(&mut bed.cluster().steps), [Started, step]);
    }
    let expanded = bed.driver.log().expanded[0].clone();
    assert_eq!(expanded.capacity_range.unwrap().required_bytes, 2048);
    assert_eq!(
        expanded.volume_path,
        bed.driver.log().published[0].target_path
    );
    assert_eq!(expanded.secrets["password"], "nodeExpandSecretRef");
}

#[tokio::test]
async fn a_volume_that_waits_or_fails_delays_no_other() {
    let bed = Bed::start().await;
    let attached = std::mem::take(&mut bed.cluster().attachment);
    bed.cluster().driver = json!({"spec": {"volumeLifecycleModes": ["Ephemeral", "Persistent"]}});
    let inline = |name: &str, driver: &str| json!({"name": name, "csi": {"driver": driver}});
    let volumes = json!([
        inline("broken", "missing.example.com"),
        claim_volume(),
        inline("last", NAME)
    ]);
    let attach = async {
        eventually(|| is_prepared(&bed.dirs("a"), "last")).await;
        bed.cluster().attachment = attached;
    };
    let (mounted, ()) = tokio::join!(bed.set_up("a", volumes, false), attach);
    assert!(
        mounted
            .unwrap_err()
            .contains("missing.example.com not found")
    );
    let stats = bed.csi.volume_stats().await;
    let used = stats
        .iter()
        .map(|((_, name), usage)| (name.as_str(), usage[0].used));
    assert_eq!(Vec::from_iter(used), [("data", 900), ("last", 900)]);
}

#[tokio::test]
async fn a_full_node_rejects_the_pod_if_its_limit_can_be_corrected() {
    for (period, code, expected, reported) in [
        (
            Some(10),
            Code::ResourceExhausted,
            "VolumeAttachmentLimitExceeded",
            1,
        ),
        (None, Code::ResourceExhausted, "is not attached", 0),
        (Some(10), Code::Internal, "is not attached", 0),
    ] {
        let bed = Bed::start().await;
        bed.edit(|cluster| {
            cluster.drivers.clear();
            cluster.driver = json!({"spec": {"nodeAllocatableUpdatePeriodSeconds": period}});
            cluster.attachment = json!({"status": {"attachError": {"errorCode": code as i32}}});
        });
        let time_out = async {
            eventually(|| bed.csi.volumes_in_use().contains(IN_USE)).await;
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(121)).await;
            tokio::time::resume();
        };
        let (mounted, ()) = tokio::join!(bed.set_up("a", claim_volume(), false), time_out);
        let error = mounted.unwrap_err();
        assert!(error.ends_with(expected), "{error}");
        assert_eq!(bed.cluster().drivers.len(), reported);
    }
}
