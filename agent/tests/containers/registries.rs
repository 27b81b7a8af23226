//! Private registries and mirrors, against Debian's docker-registry on loopback with TLS from a private CA and htpasswd authentication.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use agent::runtime::images;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::container;
use crate::node::{Node, eventually, with_node};

/// The test has a network namespace of its own, so the port is free.
const REGISTRY: &str = "127.0.0.1:5443";
/// Nothing listens here; `REGISTRY` is its mirror.
const UPSTREAM: &str = "127.0.0.1:5444";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system"]
async fn images_come_from_private_registries_and_mirrors() {
    if prerequisites::program("docker-registry").is_none() {
        return;
    }
    with_node(async |node| {
        let registry = Registry::start(&node.root.join("registry")).await;
        let ca = node.root.join("registry/ca.crt");
        push(node, &ca);
        let login = |password: &str| json!({"auth": STANDARD.encode(format!("user:{password}"))});
        let secret = |name: &str, key: &str, content: Value| {
            let data = json!({"data": {key: STANDARD.encode(content.to_string())}});
            node.server.object("secrets", name, Some(data));
        };
        secret(
            "right",
            ".dockerconfigjson",
            json!({"auths": {format!("https://{REGISTRY}/v2/"): login("hunter2")}}),
        );
        secret(
            "wrong",
            ".dockerconfigjson",
            json!({"auths": {format!("{REGISTRY}/team"): login("nope")}}),
        );
        secret(
            "other-path",
            ".dockerconfigjson",
            json!({"auths": {format!("{REGISTRY}/other"): login("hunter2")}}),
        );
        secret(
            "legacy",
            ".dockercfg",
            json!({"127.*.0.1:5444": {"username": "user", "password": "hunter2"}}),
        );
        node.server.object("secrets", "missing", None);

        let hosts = node.data("registries").join(REGISTRY);
        fs::create_dir_all(&hosts).unwrap();
        fs::write(
            hosts.join("hosts.toml"),
            format!("server = \"https://{REGISTRY}\"\n[host.\"https://{REGISTRY}\"]\n"),
        )
        .unwrap();
        fails(
            node,
            "untrusted",
            &["right"],
            "certificate signed by unknown authority",
        )
        .await;

        // Changes of the directory need no restart.
        let trusted = format!(
            "[host.\"https://{REGISTRY}\"]\ncapabilities = [\"pull\", \"resolve\"]\nca = {ca:?}\n"
        );
        fs::write(
            hosts.join("hosts.toml"),
            format!("server = \"https://{REGISTRY}\"\nca = {ca:?}\n{trusted}"),
        )
        .unwrap();
        fails(
            node,
            "anonymous",
            &["other-path", "missing"],
            "401 Unauthorized",
        )
        .await;
        node.event(
            "anonymous",
            "FailedToRetrieveImagePullSecret",
            "missing: not found",
        )
        .await;
        fails(node, "refused", &["wrong"], "401 Unauthorized").await;
        pull(node, "second-secret", REGISTRY, &["wrong", "right"]);
        assert_eq!(node.output("second-secret").await, "private\n");

        // The pod that was refused starts once its Secret is corrected.
        let config = json!({"auths": {REGISTRY: login("hunter2")}});
        let data = json!({"data": {".dockerconfigjson": STANDARD.encode(config.to_string())}});
        node.server.object("secrets", "wrong", Some(data));
        assert_eq!(node.output("refused").await, "private\n");

        let mirrored = node.data("registries").join(UPSTREAM);
        fs::create_dir_all(&mirrored).unwrap();
        fs::write(mirrored.join("hosts.toml"), trusted).unwrap();
        pull(node, "mirrored", UPSTREAM, &["legacy"]);
        assert_eq!(node.output("mirrored").await, "private\n");

        // The image is on the node now, but only for the pods that could pull it.
        run_image(node, "stranger", REGISTRY, &[], "IfNotPresent");
        assert!(
            node.waiting("stranger", "ErrImagePull")
                .await
                .contains("401 Unauthorized")
        );
        run_image(node, "never", REGISTRY, &[], "Never");
        assert!(
            node.waiting("never", "ErrImageNeverPull")
                .await
                .contains("credentials that this pod lacks")
        );
        drop(registry);
        run_image(node, "cached", REGISTRY, &["right"], "IfNotPresent");
        assert_eq!(node.output("cached").await, "private\n");
    })
    .await;
}

fn pull(node: &Node, name: &str, registry: &str, secrets: &[&str]) {
    run_image(node, name, registry, secrets, "Always");
}

fn run_image(node: &Node, name: &str, registry: &str, secrets: &[&str], policy: &str) {
    let mut container = container("c", "cat /www/version");
    container["image"] = json!(format!("{registry}/team/app:1"));
    container["imagePullPolicy"] = json!(policy);
    let secrets: Vec<Value> = secrets.iter().map(|name| json!({"name": name})).collect();
    node.run_once(
        name,
        json!({"containers": [container], "imagePullSecrets": secrets}),
    );
}

async fn fails(node: &Node, name: &str, secrets: &[&str], cause: &str) {
    pull(node, name, REGISTRY, secrets);
    let message = node.waiting(name, "ErrImagePull").await;
    assert!(message.contains(cause), "{name}: {message}");
}

/// Pushes `team/app:1` from a containerd namespace that CRI does not see.
fn push(node: &Node, ca: &Path) {
    let (reference, archive) = (format!("{REGISTRY}/team/app:1"), node.root.join("app.tar"));
    images::build_archive(
        &images::busybox_image(&reference, "private").unwrap(),
        &archive,
    )
    .unwrap();
    let hosts = node.root.join("push-hosts");
    fs::create_dir_all(hosts.join(REGISTRY)).unwrap();
    let host = format!(
        "server = \"https://{REGISTRY}\"\nca = {ca:?}\n[host.\"https://{REGISTRY}\"]\nca = {ca:?}\n"
    );
    fs::write(hosts.join(REGISTRY).join("hosts.toml"), host).unwrap();
    let ctr = || {
        let mut ctr = Command::new("ctr");
        ctr.arg("--address")
            .arg(node.data("containerd/containerd.sock"))
            .args(["--namespace", "push", "images"]);
        ctr
    };
    run(ctr().args(["import", "--no-unpack"]).arg(archive));
    run(ctr()
        .args(["push", "--user", "user:hunter2", "--hosts-dir"])
        .arg(hosts)
        .arg(reference));
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
}

struct Registry(Child);

impl Registry {
    async fn start(dir: &Path) -> Self {
        fs::create_dir_all(dir).unwrap();
        let mut authority = rcgen::CertificateParams::default();
        authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        authority
            .distinguished_name
            .push(rcgen::DnType::CommonName, "private CA");
        let authority = rcgen::CertifiedIssuer::self_signed(
            authority,
            rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        )
        .unwrap();
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let server = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        fs::write(dir.join("ca.crt"), authority.pem()).unwrap();
        fs::write(
            dir.join("server.crt"),
            server.signed_by(&key, &authority).unwrap().pem(),
        )
        .unwrap();
        fs::write(dir.join("server.key"), key.serialize_pem()).unwrap();
        run(Command::new("htpasswd")
            .args(["-Bbc", "htpasswd", "user", "hunter2"])
            .current_dir(dir));
        // JSON is YAML.
        let config = json!({
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": dir.join("storage")}},
            "http": {"addr": REGISTRY, "tls": {"certificate": "server.crt", "key": "server.key"}},
            "auth": {"htpasswd": {"realm": "test", "path": "htpasswd"}},
        });
        fs::write(dir.join("config.yml"), config.to_string()).unwrap();
        let mut serve = Command::new("docker-registry");
        serve
            .args(["serve", "config.yml"])
            .current_dir(dir)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let registry = Registry(serve.spawn().unwrap());
        eventually("the registry listens", async || {
            tokio::net::TcpStream::connect(REGISTRY).await.is_ok()
        })
        .await;
        registry
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
