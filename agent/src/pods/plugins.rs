//! A node's plugins: the kubelet's root directory in which they find the agent, and what CSI drivers and device plugins add to the Node.

pub mod claims;
mod registry;
mod root;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::{Value, json};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use crate::resources::devices::{self, Devices};
use crate::session::Seen;
use crate::session::dial::Dialer;
use crate::storage::csi::Csi;
use crate::storage::volumes::{self, PodDirs};
use crate::{WallClock, unix_grpc};
use claims::Claims;
pub use registry::watch_sockets;

const DEVICE_PLUGINS: &str = "device-plugins";
const POD_RESOURCES: &str = "pod-resources";
const REGISTRY: &str = "plugins_registry";

#[derive(Default)]
pub struct Plugins {
    pub csi: Arc<Csi>,
    pub devices: Arc<Devices>,
    pub claims: Arc<Claims>,
    root: PathBuf,
    /// The root directory is not the agent's private one.
    is_public: bool,
    changed: Arc<Notify>,
    /// Pods with volumes or devices that the last snapshot did not name.
    unassigned: Mutex<BTreeSet<String>>,
}

impl Plugins {
    /// The error has the path that it is about. Without `root`, the root directory is `kubelet` in the data directory.
    pub async fn open(
        root: Option<&Path>,
        data_dir: &Path,
        node_name: &str,
    ) -> Result<Self, (PathBuf, io::Error)> {
        let dir = match root {
            // Links are not resolved, because drivers know the directory by this path.
            Some(root) => std::path::absolute(root).map_err(|error| (root.to_owned(), error))?,
            None => data_dir.join("kubelet"),
        };
        let socket = dir.join(DEVICE_PLUGINS).join("kubelet.sock");
        if root.is_some() && unix_grpc::connect(&socket).await.is_ok() {
            let why = "in use by a kubelet or another agent; stop it or choose another --root-dir";
            return Err((dir, io::Error::other(why)));
        }
        root::prepare(
            &dir,
            &[DEVICE_PLUGINS, REGISTRY, POD_RESOURCES, "plugins", "pods"],
        )
        .map_err(|error| (dir.clone(), error))?;
        let changed = Arc::new(Notify::new());
        let (csi_file, devices_file) = (data_dir.join("csi.json"), data_dir.join("devices.json"));
        let csi = Csi::open(&dir, &csi_file, node_name, changed.clone());
        let devices = Devices::open(&devices_file, changed.clone());
        let claims_file = data_dir.join("claims.json");
        Ok(Plugins {
            claims: Arc::new(Claims::open(&claims_file).map_err(|error| (claims_file, error))?),
            csi: Arc::new(csi.map_err(|error| (csi_file, error))?),
            devices: Arc::new(devices.map_err(|error| (devices_file, error))?),
            is_public: dir != data_dir.join("kubelet"),
            root: dir,
            changed,
            unassigned: Mutex::default(),
        })
    }

    /// The root directory, if add-ons may look for pods in it.
    pub fn public_root(&self) -> Option<&Path> {
        self.is_public.then_some(&self.root)
    }

    pub fn pod_resources_socket(&self) -> PathBuf {
        self.root.join(POD_RESOURCES).join("kubelet.sock")
    }

    /// Starts to accept plugins. `sessions` changes with each session.
    pub fn spawn(
        &self,
        tasks: &mut JoinSet<()>,
        dialer: Arc<dyn Dialer>,
        clock: WallClock,
        sessions: watch::Receiver<Seen>,
    ) {
        self.claims.connect(dialer.clone());
        self.csi.connect(dialer, clock);
        let (csi, devices) = (self.csi.clone(), self.devices.clone());
        tasks.spawn(tasks::endless(
            "plugin-registry",
            watch_sockets(
                self.root.join(REGISTRY),
                csi.clone(),
                devices.clone(),
                self.claims.clone(),
            ),
        ));
        let claims = self.claims.clone();
        tasks.spawn(tasks::endless("resource-slices", async move {
            claims.remove_stale_slices().await
        }));
        tasks.spawn(tasks::endless("csi-drivers", async move {
            csi.keep_drivers_reported(sessions).await
        }));
        let dir = self.root.join(DEVICE_PLUGINS);
        match devices::listen(&dir) {
            Ok(listener) => drop(tasks.spawn(tasks::endless(
                "device-registration",
                devices.serve(listener, dir),
            ))),
            Err(error) => {
                tracing::error!(dir = %dir.display(), %error, "failed to listen for device plugins")
            }
        }
    }

    /// Resolves when `add_to_status` may give another result.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Completes a Node's status.
    pub fn add_to_status(&self, status: &mut Value) {
        self.devices.add_to_status(status);
        let in_use = self.csi.volumes_in_use();
        if !in_use.is_empty() {
            status["volumesInUse"] = json!(in_use);
        }
    }

    /// The uids of the pods that have volumes or devices.
    pub fn pods(&self) -> BTreeSet<String> {
        let mut uids = self.csi.pods();
        uids.extend(self.devices.pods());
        uids.extend(self.claims.pods());
        uids
    }

    fn unassigned(&self) -> MutexGuard<'_, BTreeSet<String>> {
        let unassigned = self.unassigned.lock();
        unassigned.unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the uids of all pods of a snapshot. The others were deleted while the agent was away.
    pub fn set_assigned(&self, uids: &BTreeSet<String>) {
        *self.unassigned() = self.pods().difference(uids).cloned().collect();
    }

    pub fn is_unassigned(&self, uid: &str) -> bool {
        self.unassigned().contains(uid)
    }

    /// Frees the devices and unmounts the volumes of a pod whose containers have stopped for good.
    pub async fn release(&self, uid: &str, dirs: &PodDirs) -> Result<(), String> {
        self.devices.release(uid);
        let (unprepared, unmounted) =
            tokio::join!(self.claims.release(uid), self.unmount(uid, dirs));
        unprepared.and(unmounted)
    }

    async fn unmount(&self, uid: &str, dirs: &PodDirs) -> Result<(), String> {
        if !self.csi.has_pod(uid) {
            return Ok(());
        }
        // A subPath's bind mount would keep its volume busy.
        let sub_paths = dirs.root().join("subpaths");
        let unbound = tokio::task::spawn_blocking(move || volumes::unmount_below(&sub_paths));
        let unbound = unbound.await.map_err(|panic| panic.to_string())?;
        unbound.map_err(|error| error.to_string())?;
        self.csi.tear_down(uid).await
    }

    /// For the agent's removal, when drivers no longer run. The records stay, so the drivers are told at the next start. It blocks.
    pub fn unmount_all(&self) {
        for dir in self.csi.mount_dirs() {
            if let Err(error) = volumes::unmount_below(&dir) {
                tracing::warn!(dir = %dir.display(), %error, "failed to unmount CSI volumes");
            }
        }
    }
}
