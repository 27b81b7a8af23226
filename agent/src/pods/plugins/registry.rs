//! The kubelet's plugin registration: each socket in `plugins_registry` is asked what it serves, and is registered until it is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::future::pending;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_protocol::plugins::registration::registration_client::RegistrationClient;
use agent_protocol::plugins::registration::{InfoRequest, RegistrationStatus};
use backon::{BackoffBuilder, ExponentialBuilder};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::claims::Claims;
use crate::resources::devices::Devices;
use crate::storage::csi::Csi;
use crate::unix_grpc::{channel, describe, within};

const SCAN_INTERVAL: Duration = Duration::from_secs(1);
const DEPTH_MAX: usize = 4;
const SOCKETS_MAX: usize = 256;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(500))
    .with_max_delay(Duration::from_secs(120))
    .without_max_times();

/// A path, and the inode and modification time that tell a socket from an earlier one at that path.
type Socket = (PathBuf, u64, i64, i64);

/// Never returns.
pub async fn watch_sockets(
    dir: PathBuf,
    csi: Arc<Csi>,
    devices: Arc<Devices>,
    claims: Arc<Claims>,
) {
    let mut tasks = BTreeMap::new();
    loop {
        let mut found = BTreeSet::new();
        scan(&dir, 0, &mut found);
        tasks.retain(|socket, _| found.contains(socket));
        for socket in found {
            let kept = keep_registered(
                socket.0.clone(),
                csi.clone(),
                devices.clone(),
                claims.clone(),
            );
            let start =
                || AbortOnDropHandle::new(tokio::spawn(tasks::finite("plugin-registration", kept)));
            tasks.entry(socket).or_insert_with(start);
        }
        sleep(SCAN_INTERVAL).await;
    }
}

fn scan(dir: &Path, depth: usize, found: &mut BTreeSet<Socket>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        let Some(file) = fs::metadata(entry.path()).ok().filter(|_| !is_hidden) else {
            continue;
        };
        if file.is_dir() && depth < DEPTH_MAX {
            scan(&entry.path(), depth + 1, found);
        } else if file.file_type().is_socket() && found.len() < SOCKETS_MAX {
            found.insert((entry.path(), file.ino(), file.mtime(), file.mtime_nsec()));
        }
    }
}

async fn keep_registered(
    socket: PathBuf,
    csi: Arc<Csi>,
    devices: Arc<Devices>,
    claims: Arc<Claims>,
) {
    let mut backoff = RETRY_BACKOFF.build();
    loop {
        match register(&socket, &csi, &devices, &claims).await {
            Ok(()) => backoff = RETRY_BACKOFF.build(),
            Err(error) => {
                tracing::warn!(socket = %socket.display(), error, "failed to register a plugin; retrying")
            }
        }
        sleep(backoff.next().expect("the back-off is endless")).await;
    }
}

/// Returns without an error only when a device plugin has disconnected.
async fn register(
    socket: &Path,
    csi: &Csi,
    devices: &Arc<Devices>,
    claims: &Claims,
) -> Result<(), String> {
    let mut client = RegistrationClient::new(channel(socket));
    let info = client.get_info(within(InfoRequest {}, CALL_TIMEOUT)).await;
    let info = info.map_err(|status| describe(&status))?.into_inner();
    let endpoint = match info.endpoint.as_str() {
        "" => socket,
        endpoint => Path::new(endpoint),
    };
    let (name, versions) = (&info.name, &info.supported_versions);
    let (mut driver, mut connection, mut dra_driver) = (None, None, None);
    let outcome = match info.r#type.as_str() {
        "CSIPlugin" => {
            let registered = csi.register(name, endpoint, versions).await;
            registered.map(|registration| driver = Some(registration))
        }
        "DevicePlugin" => {
            let connected = devices.connect(name, endpoint, versions).await;
            connected.map(|connected| connection = Some(connected))
        }
        "DRAPlugin" => claims
            .register(name, endpoint, versions)
            .map(|it| dra_driver = Some(it)),
        other => Err(format!("plugins of the type {other:?} are not supported")),
    };
    let status = RegistrationStatus {
        plugin_registered: outcome.is_ok(),
        error: outcome.clone().err().unwrap_or_default(),
    };
    let told = client.notify_registration_status(within(status, CALL_TIMEOUT));
    let told = told.await.map_err(|status| describe(&status));
    outcome.and(told)?;
    tracing::info!(name, kind = info.r#type, "registered a plugin");
    match connection {
        Some(connection) => connection.watch().await,
        None => pending().await,
    }
    drop((driver, dra_driver));
    Ok(())
}
