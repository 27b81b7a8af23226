//! Accepts plugins at `kubelet.sock`, and follows each one's list of devices for as long as it is connected.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent_protocol::plugins::devices::device_plugin_client::DevicePluginClient;
use agent_protocol::plugins::devices::registration_server::{Registration, RegistrationServer};
use agent_protocol::plugins::devices::{Device, Empty, RegisterRequest};
use tokio::net::UnixListener;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status};
use types::names;

use super::Devices;
use super::state::{Link, Plugin};
use crate::unix_grpc::{self, channel, describe, within};

const VERSION: &str = "v1beta1";
/// A plugin may register a moment before it serves.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_RETRY: Duration = Duration::from_millis(100);
const RESOURCES_MAX: usize = 256;

/// Removes all sockets in `dir`, which tells running plugins to register again, and opens `kubelet.sock`.
pub fn listen(dir: &Path) -> io::Result<UnixListener> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_socket() {
            fs::remove_file(entry.path())?;
        }
    }
    unix_grpc::bind(&dir.join("kubelet.sock"))
}

/// A plugin that has answered. Its devices are unhealthy once this is dropped.
pub struct Connection {
    devices: Arc<Devices>,
    resource: String,
    plugin: Plugin,
}

impl Devices {
    /// Serves registrations on the result of `listen(dir)`.
    pub async fn serve(self: Arc<Self>, listener: UnixListener, dir: PathBuf) {
        let service = RegistrationServer::new(Registrar {
            devices: self,
            dir,
            watches: Mutex::default(),
        });
        let incoming = unix_grpc::incoming(listener);
        let router = tonic::transport::Server::builder().add_service(service);
        if let Err(error) = router.serve_with_incoming(incoming).await {
            tracing::error!(%error, "failed to serve the registration of device plugins");
        }
    }

    pub async fn connect(
        self: &Arc<Self>,
        resource: &str,
        endpoint: &Path,
        versions: &[String],
    ) -> Result<Connection, String> {
        if !versions.iter().any(|version| version == VERSION) {
            let asked = versions.join(", ");
            return Err(format!(
                "requested API version {asked:?} is not supported by kubelet. Supported version is [{VERSION:?}]"
            ));
        }
        if !is_extended_resource(resource) {
            return Err(format!("the ResourceName {resource:?} is invalid"));
        }
        let is_full = {
            let resources = &self.state().resources;
            resources.len() >= RESOURCES_MAX && !resources.contains_key(resource)
        };
        if is_full {
            return Err(format!(
                "a node may have at most {RESOURCES_MAX} device resources"
            ));
        }
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        let options = loop {
            let mut client = DevicePluginClient::new(channel(endpoint));
            let request = within(Empty {}, CONNECT_TIMEOUT);
            match client.get_device_plugin_options(request).await {
                Ok(options) => break options.into_inner(),
                Err(status) if unix_grpc::is_final(&status) || Instant::now() >= deadline => {
                    let why = describe(&status);
                    return Err(format!("failed to get device plugin options: {why}"));
                }
                Err(_) => sleep(CONNECT_RETRY).await,
            }
        };
        Ok(Connection {
            devices: self.clone(),
            resource: resource.to_owned(),
            plugin: Plugin {
                id: self.connections.fetch_add(1, Ordering::Relaxed),
                endpoint: endpoint.to_owned(),
                options,
            },
        })
    }
}

fn is_extended_resource(name: &str) -> bool {
    let is_native = !name.contains('/') || name.contains("kubernetes.io/");
    let in_quota = names::qualified_name(&format!("requests.{name}"));
    !is_native && !name.starts_with("requests.") && in_quota.is_empty()
}

impl Connection {
    /// Returns when the plugin ends its list.
    pub async fn watch(self) {
        let why = match self.follow().await {
            Ok(()) => "it ended the stream".to_owned(),
            Err(status) => describe(&status),
        };
        tracing::warn!(
            resource = self.resource,
            reason = why,
            "lost a device plugin"
        );
    }

    async fn follow(&self) -> Result<(), Status> {
        let mut client = DevicePluginClient::new(channel(&self.plugin.endpoint));
        let mut lists = client.list_and_watch(Empty {}).await?.into_inner();
        while let Some(list) = lists.message().await? {
            self.update(list.devices);
        }
        Ok(())
    }

    fn update(&self, listed: Vec<Device>) {
        let listed = listed.into_iter().map(|it| (it.id, it.health == "Healthy"));
        let listed: BTreeMap<String, bool> = listed.collect();
        let mut state = self.devices.state();
        let resource = state.resources.entry(self.resource.clone()).or_default();
        if resource.plugin().is_some_and(|it| it.id > self.plugin.id) {
            return;
        }
        resource.link = Link::Connected(self.plugin.clone());
        if resource.devices != listed {
            resource.devices = listed;
            self.devices.save_or_warn(&state);
        }
        self.devices.changed.notify_one();
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut state = self.devices.state();
        if let Some(resource) = state.resources.get_mut(&self.resource)
            && resource.plugin().is_some_and(|it| it.id == self.plugin.id)
        {
            resource.link = Link::Lost(Instant::now());
            self.devices.changed.notify_one();
        }
    }
}

struct Registrar {
    devices: Arc<Devices>,
    dir: PathBuf,
    /// By resource.
    watches: Mutex<BTreeMap<String, AbortOnDropHandle<()>>>,
}

#[tonic::async_trait]
impl Registration for Registrar {
    async fn register(&self, request: Request<RegisterRequest>) -> Result<Response<Empty>, Status> {
        let request = request.into_inner();
        let endpoint = self.dir.join(request.endpoint.trim_start_matches('/'));
        let (resource, versions) = (request.resource_name, [request.version]);
        let connected = self.devices.connect(&resource, &endpoint, &versions).await;
        let connection = connected.map_err(|error| {
            tracing::warn!(resource, error, "failed to register a device plugin");
            Status::invalid_argument(error)
        })?;
        tracing::info!(resource, "registered a device plugin");
        let watch = AbortOnDropHandle::new(tokio::spawn(tasks::finite(
            "device-watch",
            connection.watch(),
        )));
        let mut watches = self.watches.lock().unwrap_or_else(PoisonError::into_inner);
        watches.retain(|_, watch| !watch.is_finished());
        watches.insert(resource, watch);
        Ok(Response::new(Empty {}))
    }
}
