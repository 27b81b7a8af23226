//! A node's CSI code, a registered driver, and a mock server with one bound and attached volume.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use types::pod::Pod;

use crate::Timestamp;
use crate::pods::plugins::watch_sockets;
use crate::proto::storage_request::Kind;
use crate::proto::{self, ExpansionStep, StorageRequest, StorageResponse};
use crate::session::ObjectKey;
use crate::session::dial::{Connection, DialError, Dialer};
use crate::session::objects::Objects;
use crate::storage::csi::testing::{Driver, NAME};
use crate::storage::csi::{Csi, PodContext};
use crate::storage::volumes::PodDirs;

#[derive(Default)]
pub struct Cluster {
    pub claim: Value,
    pub volume: Value,
    pub driver: Value,
    pub attachment: Value,
    /// The answer to each driver's registration.
    pub refusal: String,
    pub drivers: Vec<proto::CsiDriver>,
    pub steps: Vec<ExpansionStep>,
    pub tokens_issued: usize,
    pub is_down: bool,
}

#[derive(Default)]
struct Server(Mutex<Cluster>);

#[async_trait]
impl Dialer for Server {
    async fn dial(&self, _: &str) -> Result<Connection, DialError> {
        Err(DialError::Config("this mock has no sessions".to_owned()))
    }

    async fn issue_token(&self, asked: proto::TokenRequest) -> Result<proto::Token, DialError> {
        self.0.lock().unwrap().tokens_issued += 1;
        Ok(proto::Token {
            token: format!("for {}", asked.audience),
            key_id: String::new(),
            clock_step: 0,
            expiration_seconds: asked.expiration_seconds,
        })
    }

    async fn storage(&self, request: StorageRequest) -> Result<StorageResponse, DialError> {
        let (mut cluster, mut response) = (self.0.lock().unwrap(), StorageResponse::default());
        if cluster.is_down {
            return Err(DialError::Config("the server is down".to_owned()));
        }
        match request.kind.unwrap() {
            Kind::Volume(_) => {
                let secret = |field: &str| {
                    let data = [("password".to_owned(), field.to_owned())].into();
                    let error = String::new();
                    (field.to_owned(), proto::CsiSecret { data, error })
                };
                let fields = [
                    "nodeStageSecretRef",
                    "nodePublishSecretRef",
                    "nodeExpandSecretRef",
                ];
                response.volume = Some(proto::CsiVolume {
                    claim: cluster.claim.to_string().into(),
                    persistent_volume: cluster.volume.to_string().into(),
                    driver: cluster.driver.to_string().into(),
                    attachment: cluster.attachment.to_string().into(),
                    attachment_name: "csi-1".to_owned(),
                    is_in_use: true,
                    secrets: fields.map(secret).into(),
                });
            }
            Kind::Drivers(report) => {
                response.drivers.push(proto::CsiDriverResult {
                    name: NAME.to_owned(),
                    error: cluster.refusal.clone(),
                    update_period_seconds: 0,
                });
                cluster.drivers = report.drivers;
            }
            Kind::ResourceClaims(_)
            | Kind::SliceRemoval(_)
            | Kind::TrustBundles(_)
            | Kind::Certificate(_) => {
                unreachable!("CSI asks only about volumes and drivers")
            }
            Kind::Expansion(expansion) => cluster.steps.push(expansion.step()),
        }
        Ok(response)
    }
}

pub async fn eventually(holds: impl Fn() -> bool) {
    for _ in 0..3_000 {
        if holds() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("timed out");
}

pub struct Bed {
    pub csi: Arc<Csi>,
    pub driver: Driver,
    server: Arc<Server>,
    objects: Objects,
    watcher: Option<AbortOnDropHandle<()>>,
    _serving: JoinSet<Result<(), tonic::transport::Error>>,
    dir: tempfile::TempDir,
}

impl Bed {
    pub async fn start() -> Self {
        // Longer than a socket's path may be.
        let dir = tempfile::Builder::new()
            .prefix(&"long".repeat(30))
            .tempdir()
            .unwrap();
        let root = dir.path().join("kubelet");
        for name in ["plugins", "plugins_registry"] {
            std::fs::create_dir_all(root.join(name)).unwrap();
        }
        let driver = Driver::new(&root, None);
        let mut bed = Bed {
            csi: Arc::default(),
            _serving: driver.serve().unwrap(),
            driver,
            server: Arc::default(),
            objects: Objects::default(),
            watcher: None,
            dir,
        };
        bed.edit(|cluster| {
            let size = json!({"storage": "1Ki"});
            cluster.claim = json!({"metadata": {"uid": "c"}, "spec": {"volumeName": "pv"}, "status": {"phase": "Bound", "capacity": size}});
            cluster.volume = json!({"metadata": {"name": "pv"}, "spec": {
                "claimRef": {"uid": "c"}, "capacity": size, "accessModes": ["ReadWriteOnce"], "mountOptions": ["noatime"],
                "csi": {"driver": NAME, "volumeHandle": "disk-1", "volumeAttributes": {"tier": "fast"}},
            }});
            cluster.attachment = json!({"status": {"attached": true, "attachmentMetadata": {"device": "/dev/x"}}});
        });
        bed.restart().await;
        bed
    }

    /// Replaces the agent's part by one that has only its files, and waits until the driver has registered with it.
    pub async fn restart(&mut self) {
        let file = self.dir.path().join("csi.json");
        self.csi = Arc::new(Csi::open(&self.root(), &file, "n1", Arc::default()).unwrap());
        self.csi
            .connect(self.server.clone(), Arc::new(|| Timestamp::UNIX_EPOCH));
        self.driver.log().registrations.clear();
        let watch = watch_sockets(
            self.root().join("plugins_registry"),
            self.csi.clone(),
            Arc::default(),
            Arc::default(),
        );
        self.watcher = Some(AbortOnDropHandle::new(tokio::spawn(watch)));
        eventually(|| {
            self.driver
                .log()
                .registrations
                .iter()
                .any(|it| it.plugin_registered)
        })
        .await;
    }

    pub fn root(&self) -> PathBuf {
        self.dir.path().join("kubelet")
    }

    pub fn dirs(&self, uid: &str) -> PodDirs {
        PodDirs::new(&self.dir.path().join("pods"), uid)
    }

    pub fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.server.0.lock().unwrap()
    }

    /// Also delivers the claim and the volume, as a session does.
    pub fn edit(&self, edit: impl FnOnce(&mut Cluster)) {
        let mut cluster = self.cluster();
        edit(&mut cluster);
        for (resource, namespace, name, object) in [
            ("persistentvolumeclaims", "d", "claim", &cluster.claim),
            ("persistentvolumes", "", "pv", &cluster.volume),
        ] {
            let key = ObjectKey {
                resource: resource.to_owned(),
                namespace: namespace.to_owned(),
                name: name.to_owned(),
            };
            self.objects.set(key, Some(object));
        }
    }

    /// The driver's calls since the last look.
    pub fn calls(&self) -> String {
        std::mem::take(&mut self.driver.log().calls).join(" ")
    }

    /// The error is the reason if the pod is rejected, and otherwise the message.
    pub async fn set_up(&self, uid: &str, volume: Value, is_running: bool) -> Result<(), String> {
        let at = PodContext {
            pod: &pod(uid, volume),
            dirs: &self.dirs(uid),
            objects: &self.objects,
            event: &|_, _, _| {},
        };
        self.csi
            .set_up(&at, is_running, &CancellationToken::new())
            .await
            .map_err(|error| error.rejection.map_or(error.message, str::to_owned))
    }

    /// Returns the reasons of the Events.
    pub async fn refresh(&self, uid: &str, volume: Value, republish: bool) -> Vec<String> {
        let reasons = Mutex::new(Vec::new());
        let at = PodContext {
            pod: &pod(uid, volume),
            dirs: &self.dirs(uid),
            objects: &self.objects,
            event: &|_, reason, _| reasons.lock().unwrap().push(reason.to_owned()),
        };
        self.csi.refresh(&at, republish).await;
        reasons.lock().unwrap().clone()
    }
}

/// `volume` may be a list.
fn pod(uid: &str, volume: Value) -> Pod {
    let volumes = if volume.is_array() {
        volume
    } else {
        json!([volume])
    };
    let metadata = json!({"namespace": "d", "name": uid, "uid": uid});
    Pod::parse(&json!({"metadata": metadata, "spec": {"volumes": volumes}})).unwrap()
}
