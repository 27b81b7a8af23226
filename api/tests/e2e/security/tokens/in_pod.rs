//! A pod that runs kubectl with nothing but what the cluster gives it.

use std::path::PathBuf;
use std::process::Output;

use serde_json::json;

use super::{review, wait_until_refused};
use crate::harness::cluster::{Cluster, said_by};
use crate::harness::{image, wait};

const TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

pub fn start(cluster: &Cluster) {
    let on_path = || {
        let folders = std::env::var_os("PATH")?;
        let mut files = std::env::split_paths(&folders).map(|folder| folder.join("kubectl"));
        files.find(|file| file.exists())
    };
    let kubectl = std::env::var_os("RECKON_KUBECTL").map(PathBuf::from);
    let kubectl = kubectl.or_else(on_path).unwrap().canonicalize().unwrap();
    // A position-independent kubectl needs the loader, which the image lacks.
    let loader = if cfg!(target_arch = "x86_64") {
        "/lib64/ld-linux-x86-64.so.2"
    } else {
        "/lib/ld-linux-aarch64.so.1"
    };
    let vault = json!({"serviceAccountToken": {"path": "token", "audience": "vault", "expirationSeconds": 600}});
    let container = json!({
        "name": "client", "image": image::reference("v1"), "command": ["sleep", "600"],
        "volumeMounts": [{"name": "kubectl", "mountPath": "/bin/kubectl"}, {"name": "loader", "mountPath": loader, "readOnly": true}, {"name": "vault", "mountPath": "/vault"}],
    });
    let spec = json!({
        "serviceAccountName": "robot", "terminationGracePeriodSeconds": 1, "securityContext": {"runAsUser": 1000},
        "containers": [container],
        "volumes": [{"name": "kubectl", "hostPath": {"path": kubectl}}, {"name": "loader", "hostPath": {"path": loader}}, {"name": "vault", "projected": {"sources": [vault]}}],
    });
    let pod =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "client"}, "spec": spec});
    cluster.apply(&pod.to_string());
    cluster.kubectl(&[
        "wait",
        "pod/client",
        "--for=condition=Ready",
        "--timeout=120s",
    ]);
}

fn exec(cluster: &Cluster, command: &str) -> Output {
    cluster.kubectl_with(&["exec", "client", "--", "sh", "-c", command], "")
}

fn output(cluster: &Cluster, command: &str) -> String {
    let output = exec(cluster, command);
    assert!(output.status.success(), "{command}: {}", said_by(&output));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the pod's token.
pub fn check_access(cluster: &Cluster) -> String {
    output(cluster, "kubectl create configmap from-pod");
    cluster.kubectl(&["get", "configmap/from-pod"]);
    for outside in ["secrets", "configmaps -n kube-system"] {
        let refused = said_by(&exec(cluster, &format!("kubectl get {outside}")));
        let expected = r#"User "system:serviceaccount:default:robot" cannot list"#;
        assert!(refused.contains(expected), "{refused}");
    }
    let owner = output(cluster, &format!("stat -L -c '%u %a' {TOKEN}"));
    assert_eq!(owner.trim(), "1000 600");

    let for_vault = output(cluster, "cat /vault/token");
    assert_eq!(
        review(cluster, &for_vault, &[])["authenticated"],
        json!(null)
    );
    let status = review(cluster, &for_vault, &["vault"]);
    let pod = cluster.kubectl_json(&["get", "pod/client"]);
    let extra =
        |name: &str| &status["user"]["extra"][format!("authentication.kubernetes.io/{name}")][0];
    assert_eq!(extra("pod-uid"), &pod["metadata"]["uid"], "{status}");
    assert_eq!(extra("node-name"), &pod["spec"]["nodeName"], "{status}");
    output(cluster, &format!("cat {TOKEN}"))
}

/// `retired`: the pod's first token, whose key is gone.
pub fn check_replacement_and_deletion(cluster: &Cluster, retired: &str) {
    let token = wait::until("the agent to replace the token", 30, || {
        let token = output(cluster, &format!("cat {TOKEN}"));
        (token != retired).then_some(token).ok_or("the first token")
    });
    output(cluster, "kubectl get configmap/from-pod");
    cluster.kubectl(&["delete", "pod/client"]);
    wait_until_refused(cluster, &token);
}
