//! Starts servers and clusters without sockets, and sends requests to their API.
//!
//! Futures are boxed here, so that each test does not compile them again.

#[path = "../../../../../../raft/tests/cluster/data_dir.rs"]
mod data_dir;
pub mod entry;
pub mod kms;
#[path = "../../../../../../raft/tests/cluster/paused.rs"]
mod paused;
pub mod s3;
pub mod small_disk;
pub mod webhook;

use apiserver::Api;
use apiserver::request::{Caller, ClientCertificate};
use apiserver::response::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use raft_storage::FileDirectory;
use replica::config::{DiskReserve, HistoryRetention};
use replica::{QueueLimits, Replica};
use seams::{Clock, MemoryHub, Runtime, Seams, SystemEntropy};
use serde_json::{Value, json};
use server::config::{Config, Joined, Member, SettingsSource};
use server::controller_loop::BrokenDecisions;
use server::server::Parts;
use small_disk::SmallDisk;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

pub(crate) struct Server {
    pub(crate) api: Api,
    pub(crate) parts: Parts,
    directory: Arc<tempfile::TempDir>,
}

/// What may be other than usual of a server.
#[derive(Clone)]
pub(crate) struct Setup {
    pub queue: QueueLimits,
    pub retention: HistoryRetention,
    pub archive: Option<String>,
    pub clock: Arc<dyn Clock>,
    pub runtime: Arc<dyn Runtime>,
    pub disk_reserve: DiskReserve,
    /// How many bytes its disk holds, where that is not the real one.
    pub disk: Option<Arc<AtomicU64>>,
    /// The cluster's settings as arguments, such as `--node-grace=8`.
    pub flags: Vec<String>,
    /// The stored settings in its data directory, as a join leaves them.
    pub copy: Option<settings::Stored>,
    pub encryption: security::config::EncryptionConfig,
    /// The highest format level that it supports.
    pub max_level: u32,
    /// The recovery key's files are beside it. It need not exist.
    pub ca_file: PathBuf,
}

impl Default for Setup {
    fn default() -> Self {
        let (clock, runtime) = paused::seams();
        Self {
            queue: QueueLimits::default(),
            retention: HistoryRetention::default(),
            archive: None,
            clock,
            runtime,
            disk_reserve: DiskReserve::Bytes(0),
            disk: None,
            flags: Vec::new(),
            copy: None,
            encryption: Default::default(),
            max_level: eventstore::MAX_SUPPORTED_VERSION,
            ca_file: "none".into(),
        }
    }
}

impl Setup {
    pub(crate) fn queueing(queue: QueueLimits) -> Self {
        Self {
            queue,
            ..Self::default()
        }
    }
}

/// One server that leads itself, its reconcilers running.
pub(crate) fn server() -> BoxFuture<'static, Server> {
    Box::pin(async move { server_with(Setup::default()).await })
}

pub(crate) fn server_with(setup: Setup) -> BoxFuture<'static, Server> {
    Box::pin(async move {
        let place = Place {
            setup,
            ..Place::first("server-1", &["server-1"], &MemoryHub::default())
        };
        let server = start(place).await;
        server.founded().await;
        server
    })
}

/// So many servers of one cluster.
pub(crate) fn cluster(servers: usize) -> BoxFuture<'static, Vec<Server>> {
    Box::pin(async move { cluster_of(vec![Setup::default(); servers]).await })
}

pub(crate) fn cluster_of(setups: Vec<Setup>) -> BoxFuture<'static, Vec<Server>> {
    Box::pin(async move { cluster_on(&MemoryHub::default(), setups).await })
}

/// The same on a network that a test may cut.
pub(crate) fn cluster_on(hub: &MemoryHub, setups: Vec<Setup>) -> BoxFuture<'_, Vec<Server>> {
    Box::pin(async move {
        let names: Vec<String> = (1..=setups.len())
            .map(|number| format!("server-{number}"))
            .collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let starting = names.iter().zip(setups).map(|(name, setup)| {
            start(Place {
                setup,
                ..Place::first(name, &names, hub)
            })
        });
        let servers = futures::future::join_all(starting).await;
        for server in &servers {
            server.founded().await;
        }
        servers
    })
}

/// Where a server comes in, and with what.
#[derive(Clone)]
pub(crate) struct Place {
    pub name: String,
    pub first_members: Vec<String>,
    pub joined: Option<Joined>,
    pub hub: MemoryHub,
    pub setup: Setup,
    /// The authority's certificate, and its key where this server is to sign.
    pub authority: (String, Option<PathBuf>),
}

impl Place {
    pub fn first(name: &str, members: &[&str], hub: &MemoryHub) -> Self {
        Self {
            name: name.to_owned(),
            first_members: members.iter().map(|name| (*name).to_owned()).collect(),
            joined: None,
            hub: hub.clone(),
            setup: Setup::default(),
            authority: ("the authority".to_owned(), None),
        }
    }
}

pub(crate) fn config(place: Place, data_dir: &Path) -> Config {
    let address = |name: &str| format!("{name}:6443");
    let (_, ca_key) = place.authority;
    let setup = place.setup;
    let archive = setup.archive.map(|url| format!("--archive={url}"));
    Config {
        name: place.name.clone(),
        data_dir: data_dir.to_owned(),
        listen: ([127, 0, 0, 1], 0).into(),
        advertise: address(&place.name),
        initial_cluster: place
            .first_members
            .iter()
            .map(|name| Member {
                name: name.clone(),
                address: address(name),
            })
            .collect(),
        joined: place.joined,
        ca_key,
        ca: setup.ca_file,
        cert: "none".into(),
        key: "none".into(),
        adds_names: false,
        settings: SettingsSource {
            copy: setup.copy,
            ..SettingsSource::of_arguments(setup.flags.into_iter().chain(archive))
        },
        pod_facing_ip: None,
        retention: setup.retention,
        snapshots: server::config::Snapshots::default(),
        archive_policy: archive::Policy::default(),
        queue: setup.queue,
        disk_reserve: setup.disk_reserve,
        max_supported_version: setup.max_level,
        max_outcomes: 100,
        scrub_rate: Config::SCRUB_RATE,
        max_walk: None,
        manual_upgrade: true,
        packs_history: true,
        manifests_dir: None,
        virtual_ip_interface: None,
        mirror: None,
        archive_store: None,
        ignore_other_cluster: false,
        no_controllers: false,
        recovery: Some(archive::recovery_key::ServerSettings {
            name: place.name,
            ..Default::default()
        }),
        encryption: setup.encryption,
        console: None,
    }
}

pub(crate) fn start(place: Place) -> BoxFuture<'static, Server> {
    Box::pin(async move {
        let directory = data_dir::create();
        let config = config(place.clone(), directory.path());
        let (setup, (ca_pem, _)) = (place.setup, place.authority);
        let files = FileDirectory::open(directory.path()).unwrap();
        let seams = Seams {
            directory: match setup.disk {
                Some(total) => Arc::new(SmallDisk {
                    directory: files,
                    total,
                }),
                None => Arc::new(files),
            },
            network: place.hub.plug(&place.name),
            clock: setup.clock,
            runtime: setup.runtime,
            entropy: Arc::new(SystemEntropy),
        };
        let parts = Parts::start(&config, seams, ca_pem, Default::default(), None)
            .await
            .unwrap();
        Server {
            api: parts.api.clone(),
            parts,
            directory,
        }
    })
}

impl Server {
    pub(crate) fn founded(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // What comes last, of the objects that a cluster begins with and of those that its controllers add.
            const LAST: [&str; 3] = [
                "default/services/kubernetes",
                "kube-node-lease/serviceaccounts/default",
                "kube-node-lease/configmaps/kube-root-ca.crt",
            ];
            for _ in 0..400 {
                let asked = LAST.map(|path| async move {
                    let (code, _) = self.get(&format!("/api/v1/namespaces/{path}")).await;
                    code == 200
                });
                if futures::future::join_all(asked)
                    .await
                    .iter()
                    .all(|there| *there)
                {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            let (status, events) = (
                self.get("/reckon/v1/status").await,
                self.get("/reckon/v1/events").await,
            );
            panic!("the server did not found its cluster: {status:?} {events:?}");
        })
    }

    pub(crate) fn replica(&self) -> &Replica {
        &self.parts.replica
    }

    pub(crate) fn hub(&self) -> &nodes::Hub {
        &self.parts.hub
    }

    pub(crate) fn archiving(&self) -> &archive::SharedStatus {
        &self.parts.archiving
    }

    pub(crate) fn broken(&self) -> &BrokenDecisions {
        &self.parts.broken
    }

    pub(crate) fn data_dir(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn send<'a>(
        &'a self,
        method: &'a str,
        path: &'a str,
        content_type: &'a str,
        body: Bytes,
    ) -> BoxFuture<'a, (u16, Value)> {
        Box::pin(async move {
            let (code, _, body) = self.exchange(method, path, content_type, body).await;
            (code, body)
        })
    }

    pub(crate) fn exchange<'a>(
        &'a self,
        method: &'a str,
        path: &'a str,
        content_type: &'a str,
        body: Bytes,
    ) -> BoxFuture<'a, (u16, HeaderMap, Value)> {
        Box::pin(async move {
            let request = Request::builder()
                .method(method)
                .uri(path)
                .header("content-type", content_type)
                .header("user-agent", "test/1");
            let request = request.body(Full::new(body)).unwrap();
            self.ask(request, caller()).await
        })
    }

    pub(crate) fn ask(
        &self,
        request: Request<Full<Bytes>>,
        caller: Caller,
    ) -> BoxFuture<'_, (u16, HeaderMap, Value)> {
        Box::pin(async move {
            let response = self.api.handle(request.map(boxed), caller).await;
            assert!(response.headers().contains_key("audit-id"));
            let code = response.status().as_u16();
            let headers = response.headers().clone();
            let bytes = response.into_body().collect().await.unwrap().to_bytes();
            let value = eventstore::json::parse(&bytes, usize::MAX)
                .unwrap_or_else(|_| json!(String::from_utf8_lossy(&bytes)));
            (code, headers, value)
        })
    }

    /// An answer whose body is for the test to read, or not.
    pub(crate) fn open<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Body> {
        Box::pin(async move {
            let request = Request::get(path).body(Full::new(Bytes::new())).unwrap();
            self.opened(path, request).await
        })
    }

    /// The same of a POST.
    pub(crate) fn open_post<'a>(&'a self, path: &'a str, body: &'a Value) -> BoxFuture<'a, Body> {
        Box::pin(async move {
            let request = Request::post(path).body(Full::new(body.to_string().into()));
            self.opened(path, request.unwrap()).await
        })
    }

    fn opened<'a>(&'a self, path: &'a str, request: Request<Full<Bytes>>) -> BoxFuture<'a, Body> {
        Box::pin(async move {
            let response = self.api.handle(request.map(boxed), caller()).await;
            assert_eq!(response.status(), 200, "{path}");
            response.into_body()
        })
    }

    pub(crate) fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, (u16, Value)> {
        Box::pin(async move { self.send("GET", path, "", Bytes::new()).await })
    }

    /// A POST by whoever shows a certificate of this name and organization; None: by one who shows none.
    pub(crate) fn post_as<'a>(
        &'a self,
        who: Option<(&'a str, &'a str)>,
        path: &'a str,
        body: Value,
    ) -> BoxFuture<'a, (u16, Value)> {
        Box::pin(async move {
            let request = Request::post(path)
                .header("content-type", "application/json")
                .body(Full::new(body.to_string().into()))
                .unwrap();
            let (code, _, answer) = self.ask(request, caller_as(who)).await;
            (code, answer)
        })
    }

    /// How many proposals made through it came to this, by its metrics.
    pub(crate) fn proposals<'a>(&'a self, outcome: &'a str) -> BoxFuture<'a, usize> {
        Box::pin(async move {
            let sample = format!("reckon_proposals_total{{outcome=\"{outcome}\"}} ");
            let (_, page) = self.get("/metrics").await;
            let mut lines = page.as_str().unwrap().lines();
            let count = lines.find_map(|line| line.strip_prefix(&sample));
            count.unwrap().parse().unwrap()
        })
    }

    pub(crate) fn json<'a>(
        &'a self,
        method: &'a str,
        path: &'a str,
        body: Value,
    ) -> BoxFuture<'a, (u16, Value)> {
        Box::pin(async move {
            let content_type = if method == "PATCH" {
                "application/merge-patch+json"
            } else {
                "application/json"
            };
            self.send(method, path, content_type, body.to_string().into())
                .await
        })
    }
}

fn boxed(body: Full<Bytes>) -> Body {
    body.map_err(|never| match never {}).boxed_unsync()
}

pub(crate) fn caller() -> Caller {
    caller_as(Some(("admin", "system:masters")))
}

pub(crate) fn caller_as(who: Option<(&str, &str)>) -> Caller {
    let certificate = who.map(|(name, organization)| {
        Arc::new(ClientCertificate {
            common_name: name.into(),
            organizations: vec![organization.into()],
        })
    });
    Caller::new(([127, 0, 0, 1], 1).into(), certificate)
}

pub(crate) const MAPS: &str = "/api/v1/namespaces/default/configmaps";

pub(crate) fn map(name: &str, text: &str) -> Value {
    json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": name}, "data": {"k": text}})
}

/// `metadata.managedFields` that make their object `depth` levels deep.
pub(crate) fn deep_managed_fields(depth: usize) -> Value {
    let mut entries = json!([{"manager": "m", "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1"}]);
    let wrap = |inner, _| Value::from_iter([("f:a", inner)]);
    entries[0]["fieldsV1"] = (5..depth).fold(json!({}), wrap);
    entries
}

/// Leadership moves to one of the servers, wherever it is.
pub(crate) fn lead(servers: &[Server], index: usize) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let id = servers[index].replica().status().id;
        for _ in 0..400 {
            let status = servers[index].replica().status();
            if status.leader.as_deref() == Some(servers[index].replica().name()) {
                return;
            }
            let leads = servers
                .iter()
                .find(|server| server.replica().node().status().leads());
            if let Some(leader) = leads {
                // Refused while it is not there yet: it is asked again.
                let _ = leader.replica().node().transfer_leadership(Some(id)).await;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("{} does not lead", servers[index].replica().name());
    })
}
