//! The device manager against a plugin over real gRPC.

mod plugin;

use std::time::Duration;

use agent_protocol::cri;
use agent_protocol::plugins::devices::RegisterRequest;
use agent_protocol::plugins::devices::registration_client::RegistrationClient;
use tokio::io::AsyncWriteExt;
use types::pod::Pod;

use super::*;
use crate::unix_grpc;
use plugin::Plugin;

const WIDGETS: &str = "example.com/widget";

struct Bed {
    devices: Arc<Devices>,
    plugin: Plugin,
    dir: tempfile::TempDir,
}

impl Bed {
    fn new(ids: &[&'static str]) -> Self {
        let mut bed = Bed {
            devices: Arc::default(),
            plugin: Plugin::default(),
            dir: tempfile::tempdir().unwrap(),
        };
        bed.plugin.devices.send_replace(ids.to_vec());
        bed.restart();
        bed
    }

    /// The agent removes the plugin's socket, and the plugin opens another.
    fn restart(&mut self) {
        let dir = self.dir.path();
        self.devices = Arc::new(Devices::open(&dir.join("devices.json"), Arc::default()).unwrap());
        tokio::spawn(
            self.devices
                .clone()
                .serve(listen(dir).unwrap(), dir.to_owned()),
        );
        self.plugin.serve(&dir.join("widget.sock"));
    }

    async fn register(&self, version: &str, resource: &str) -> Result<(), String> {
        let channel = unix_grpc::channel(&self.dir.path().join("kubelet.sock"));
        let request = RegisterRequest {
            version: version.to_owned(),
            endpoint: "widget.sock".to_owned(),
            resource_name: resource.to_owned(),
        };
        let answer = RegistrationClient::new(channel).register(request).await;
        answer.map_err(|status| status.message().to_owned())?;
        self.devices.changed.notified().await;
        Ok(())
    }

    /// Allocatable and capacity, as `1/2`.
    fn counts(&self) -> String {
        let mut status = json!({});
        self.devices.add_to_status(&mut status);
        let count = |list: &str| status[list][WIDGETS].as_str().unwrap_or("-").to_owned();
        format!("{}/{}", count("allocatable"), count("capacity"))
    }

    async fn list(&self, ids: &[&'static str]) {
        self.plugin.devices.send_replace(ids.to_vec());
        self.devices.changed.notified().await;
    }

    async fn config(&self, uid: &str, container: &str) -> cri::ContainerConfig {
        let mut config = cri::ContainerConfig::default();
        let configured = self.devices.configure(uid, container, &mut config).await;
        configured.map(|()| config).unwrap()
    }

    async fn ids(&self, uid: &str, container: &str) -> String {
        self.config(uid, container).await.envs[0].value.clone()
    }
}

fn container(name: &str, count: u32) -> Value {
    json!({"name": name, "resources": {"limits": {WIDGETS: count.to_string(), "example.com/licence": "1"}}})
}

fn pod(uid: &str, inits: &[Value], count: u32) -> Pod {
    let spec = json!({"initContainers": inits, "containers": [container("main", count)]});
    Pod::parse(&json!({"metadata": {"uid": uid}, "spec": spec})).unwrap()
}

#[tokio::test]
async fn capacity_follows_the_plugin() {
    let bed = Bed::new(&["a", "b"]);
    for (version, resource, why) in [
        ("v1alpha", WIDGETS, "is not supported"),
        ("v1beta1", "cpu", "is invalid"),
        ("v1beta1", "kubernetes.io/widget", "is invalid"),
    ] {
        let error = bed.register(version, resource).await.unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    assert_eq!(bed.counts(), "-/-");
    bed.register("v1beta1", WIDGETS).await.unwrap();
    assert_eq!(bed.counts(), "2/2");
    bed.list(&["a", "b!", "c"]).await;
    assert_eq!(bed.counts(), "2/3");
    bed.list(&[]).await;
    assert_eq!(bed.counts(), "0/3");
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(300)).await;
    assert_eq!(bed.counts(), "0/0");
}

#[tokio::test]
async fn containers_get_devices_of_their_own() {
    let bed = Bed::new(&["a", "b", "c", "d", "e!"]);
    bed.register("v1beta1", WIDGETS).await.unwrap();
    let mut sidecar = container("sidecar", 1);
    sidecar["restartPolicy"] = json!("Always");
    let first = pod("1", &[sidecar, container("init", 1)], 2);
    bed.devices.allocate(&first).await.unwrap();
    for (container, ids) in [("sidecar", "d"), ("init", "c"), ("main", "c,b")] {
        assert_eq!(bed.ids("1", container).await, ids);
    }
    assert_eq!(*bed.plugin.started.lock().unwrap(), ["d", "c", "c,b"]);
    let config = bed.config("1", "sidecar").await;
    assert_eq!(config.devices[0].container_path, "/dev/d");
    assert!(config.mounts[0].readonly && config.annotations.len() == 1);
    assert_eq!(config.cdi_devices[0].name, "example.com/widget=all");

    let second = pod("2", &[], 2);
    let why = format!(
        "requested number of devices unavailable for {WIDGETS}. Requested: 2, Available: 1"
    );
    assert_eq!(
        bed.devices.allocate(&second).await,
        Err(AllocationError::NotYet(why))
    );
    bed.devices.release("1");
    bed.devices.allocate(&second).await.unwrap();
    assert_eq!(bed.ids("2", "main").await, "d,c");

    bed.list(&["broken"]).await;
    let refused = bed.devices.allocate(&pod("3", &[], 1)).await;
    assert!(
        matches!(refused, Err(AllocationError::Failed(why)) if why.ends_with("does not answer"))
    );
}

#[tokio::test]
async fn assignments_survive_a_restart() {
    let mut bed = Bed::new(&["a", "b"]);
    bed.register("v1beta1", WIDGETS).await.unwrap();
    let (first, second) = (pod("1", &[], 1), pod("2", &[], 1));
    bed.devices.allocate(&first).await.unwrap();
    bed.restart();
    assert_eq!(bed.counts(), "2/2");
    let early = bed.devices.allocate(&second).await;
    assert!(
        matches!(early, Err(AllocationError::NotYet(_))),
        "{early:?}"
    );
    bed.register("v1beta1", WIDGETS).await.unwrap();
    bed.devices.allocate(&second).await.unwrap();
    bed.devices.allocate(&first).await.unwrap();
    assert_eq!(
        [bed.ids("1", "main").await, bed.ids("2", "main").await],
        ["b", "a"]
    );
}

/// No Rust client can send this header, so the frames are written by hand.
#[tokio::test]
async fn a_plugin_may_send_its_sockets_path_as_the_authority() {
    let bed = Bed::new(&["a"]);
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        [
            &[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream][..],
            payload,
        ]
        .concat()
    };
    let field = |tag: u8, text: &str| [&[tag, text.len() as u8][..], text.as_bytes()].concat();
    let path = field(0x04, "/v1beta1.Registration/Register");
    let authority = field(0x01, "/var/lib/kubelet/device-plugins/kubelet.sock");
    let message = [
        field(0x0a, "v1beta1"),
        field(0x12, "widget.sock"),
        field(0x1a, WIDGETS),
    ]
    .concat();
    let request = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(4, 0, 0, &[]),
        frame(1, 0, 1, &[vec![0x83, 0x86], path].concat()),
        frame(9, 4, 1, &authority),
        frame(
            0,
            1,
            1,
            &[vec![0, 0, 0, 0, message.len() as u8], message].concat(),
        ),
    ];
    let socket = bed.dir.path().join("kubelet.sock");
    let mut stream = unix_grpc::connect(&socket).await.unwrap();
    stream.write_all(&request.concat()).await.unwrap();
    let registered = tokio::time::timeout(Duration::from_secs(30), bed.devices.changed.notified());
    registered.await.unwrap();
    assert_eq!(bed.counts(), "1/1");
    assert_eq!(
        bed.devices.allocatable(),
        [(WIDGETS.to_owned(), vec!["a".to_owned()])]
    );
}
