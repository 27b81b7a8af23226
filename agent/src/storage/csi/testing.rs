//! A small CSI driver and its registrar, for tests. Each volume is a directory, which is bind-mounted when it is staged and published.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_protocol::plugins::csi::node_server::{Node, NodeServer};
use agent_protocol::plugins::csi::{
    Capability, Empty, NodeExpandVolumeRequest, NodeGetCapabilitiesResponse, NodeGetInfoResponse,
    NodeGetVolumeStatsRequest, NodeGetVolumeStatsResponse, NodePublishVolumeRequest, NodeRpc,
    NodeServiceCapability, NodeStageVolumeRequest, NodeUnpublishVolumeRequest,
    NodeUnstageVolumeRequest, Topology, UsageUnit, VolumeUsage,
};
use agent_protocol::plugins::registration::registration_server::{
    Registration, RegistrationServer,
};
use agent_protocol::plugins::registration::{
    InfoRequest, PluginInfo, RegistrationStatus, RegistrationStatusResponse,
};
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status};

use crate::unix_grpc;

pub const NAME: &str = "disks.example.com";
pub const NODE_ID: &str = "machine-7";
pub const ZONE_LABEL: &str = "disks.example.com/zone";

/// What the driver was asked, and how it answers.
#[derive(Default)]
pub struct Log {
    /// `stage`, `publish`, `expand`, `unpublish` and `unstage`, in order.
    pub calls: Vec<&'static str>,
    pub staged: Vec<NodeStageVolumeRequest>,
    pub published: Vec<NodePublishVolumeRequest>,
    pub expanded: Vec<NodeExpandVolumeRequest>,
    pub registrations: Vec<RegistrationStatus>,
    /// The next call of each name fails with this code.
    pub failures: BTreeMap<&'static str, Code>,
}

#[derive(Clone)]
pub struct Driver {
    /// The kubelet's root directory.
    root: PathBuf,
    /// Has the volumes. None: only mount points are created, which needs no privileges.
    disks: Option<PathBuf>,
    log: Arc<Mutex<Log>>,
}

impl Driver {
    pub fn new(root: &Path, disks: Option<&Path>) -> Self {
        Driver {
            root: root.to_owned(),
            disks: disks.map(Path::to_owned),
            log: Arc::default(),
        }
    }

    pub fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn endpoint(&self) -> PathBuf {
        self.root.join("plugins").join(format!("{NAME}.sock"))
    }

    pub fn registration_socket(&self) -> PathBuf {
        self.root.join(format!("plugins_registry/{NAME}-reg.sock"))
    }

    /// Serves both sockets until the result is dropped. Call it within a runtime.
    pub fn serve(&self) -> io::Result<JoinSet<Result<(), tonic::transport::Error>>> {
        let incoming = |socket: PathBuf| unix_grpc::bind(&socket).map(UnixListenerStream::new);
        let mut tasks = JoinSet::new();
        let node = Server::builder().add_service(NodeServer::new(self.clone()));
        tasks.spawn(node.serve_with_incoming(incoming(self.endpoint())?));
        let registrar = Server::builder().add_service(RegistrationServer::new(self.clone()));
        tasks.spawn(registrar.serve_with_incoming(incoming(self.registration_socket())?));
        Ok(tasks)
    }

    fn record(&self, call: &'static str) -> Result<(), Status> {
        let mut log = self.log();
        log.calls.push(call);
        let failure = log.failures.remove(call);
        failure.map_or(Ok(()), |code| Err(Status::new(code, "as the test asked")))
    }

    /// `source` is absolute, or the name of a volume.
    async fn mount(&self, source: &str, target: &str) -> Result<Response<Empty>, Status> {
        let Some(disks) = &self.disks else {
            std::fs::create_dir_all(target)?;
            return Ok(Response::new(Empty {}));
        };
        let script = r#"mkdir -p "$1" "$0" && { mountpoint -q "$0" || mount --bind "$1" "$0"; }"#;
        shell(script, &[Path::new(target), &disks.join(source)]).await
    }

    async fn unmount(&self, target: &str) -> Result<Response<Empty>, Status> {
        if self.disks.is_none() {
            return Ok(Response::new(Empty {}));
        }
        shell(
            r#"! mountpoint -q "$0" || umount "$0""#,
            &[Path::new(target)],
        )
        .await
    }
}

async fn shell(script: &str, arguments: &[&Path]) -> Result<Response<Empty>, Status> {
    let output = Command::new("sh")
        .args(["-c", script])
        .args(arguments)
        .output()
        .await?;
    if output.status.success() {
        Ok(Response::new(Empty {}))
    } else {
        Err(Status::internal(String::from_utf8_lossy(&output.stderr)))
    }
}

#[tonic::async_trait]
impl Registration for Driver {
    async fn get_info(&self, _: Request<InfoRequest>) -> Result<Response<PluginInfo>, Status> {
        Ok(Response::new(PluginInfo {
            r#type: "CSIPlugin".to_owned(),
            name: NAME.to_owned(),
            endpoint: self.endpoint().to_string_lossy().into_owned(),
            supported_versions: vec!["1.0.0".to_owned()],
        }))
    }

    async fn notify_registration_status(
        &self,
        request: Request<RegistrationStatus>,
    ) -> Result<Response<RegistrationStatusResponse>, Status> {
        self.log().registrations.push(request.into_inner());
        Ok(Response::new(RegistrationStatusResponse {}))
    }
}

#[tonic::async_trait]
impl Node for Driver {
    async fn node_get_info(
        &self,
        _: Request<Empty>,
    ) -> Result<Response<NodeGetInfoResponse>, Status> {
        let segments = [(ZONE_LABEL.to_owned(), "a".to_owned())].into();
        Ok(Response::new(NodeGetInfoResponse {
            node_id: NODE_ID.to_owned(),
            max_volumes_per_node: 5,
            accessible_topology: Some(Topology { segments }),
        }))
    }

    async fn node_get_capabilities(
        &self,
        _: Request<Empty>,
    ) -> Result<Response<NodeGetCapabilitiesResponse>, Status> {
        let capabilities = [
            Capability::StageUnstageVolume,
            Capability::ExpandVolume,
            Capability::GetVolumeStats,
        ];
        let capabilities = capabilities.map(|it| NodeServiceCapability {
            rpc: Some(NodeRpc { r#type: it.into() }),
        });
        Ok(Response::new(NodeGetCapabilitiesResponse {
            capabilities: capabilities.into(),
        }))
    }

    async fn node_stage_volume(
        &self,
        request: Request<NodeStageVolumeRequest>,
    ) -> Result<Response<Empty>, Status> {
        let request = request.into_inner();
        self.record("stage")?;
        self.log().staged.push(request.clone());
        self.mount(&request.volume_id, &request.staging_target_path)
            .await
    }

    async fn node_unstage_volume(
        &self,
        request: Request<NodeUnstageVolumeRequest>,
    ) -> Result<Response<Empty>, Status> {
        self.record("unstage")?;
        self.unmount(&request.into_inner().staging_target_path)
            .await
    }

    async fn node_publish_volume(
        &self,
        request: Request<NodePublishVolumeRequest>,
    ) -> Result<Response<Empty>, Status> {
        let request = request.into_inner();
        self.record("publish")?;
        self.log().published.push(request.clone());
        let source = match request.staging_target_path.as_str() {
            "" => &request.volume_id,
            _ => &request.staging_target_path,
        };
        self.mount(source, &request.target_path).await
    }

    async fn node_unpublish_volume(
        &self,
        request: Request<NodeUnpublishVolumeRequest>,
    ) -> Result<Response<Empty>, Status> {
        self.record("unpublish")?;
        self.unmount(&request.into_inner().target_path).await
    }

    async fn node_get_volume_stats(
        &self,
        request: Request<NodeGetVolumeStatsRequest>,
    ) -> Result<Response<NodeGetVolumeStatsResponse>, Status> {
        std::fs::metadata(request.into_inner().volume_path)?;
        let usage = vec![VolumeUsage {
            total: 1_000,
            used: 900,
            available: 100,
            unit: UsageUnit::Bytes.into(),
        }];
        Ok(Response::new(NodeGetVolumeStatsResponse { usage }))
    }

    async fn node_expand_volume(
        &self,
        request: Request<NodeExpandVolumeRequest>,
    ) -> Result<Response<Empty>, Status> {
        self.record("expand")?;
        self.log().expanded.push(request.into_inner());
        Ok(Response::new(Empty {}))
    }
}
