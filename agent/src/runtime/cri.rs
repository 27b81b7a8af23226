//! Implements `ContainerRuntime` over CRI v1 on a unix socket. Every call has a timeout.

mod responses;
mod shared;
mod stop_calls;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_protocol::cri;
use agent_protocol::cri::image_service_client::ImageServiceClient;
use agent_protocol::cri::runtime_service_client::RuntimeServiceClient;
use async_trait::async_trait;
use futures::future::try_join_all;
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Status};
use tower::service_fn;

use super::*;
use crate::Timestamp;
use crate::runtime::observed::{Container, Sandbox, State};
use stop_calls::StopCalls;

/// A call that has nothing to wait for.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Making a sandbox runs the network plugins, making a container unpacks nothing but may find a slow disk.
const CREATE_TIMEOUT: Duration = Duration::from_secs(120);
/// A pull of one image, as slow as a registry may be.
const PULL_TIMEOUT: Duration = Duration::from_mins(15);
/// Lists carry every container of the node.
const MAX_MESSAGE_BYTES: usize = 32 << 20;

#[derive(Clone)]
pub struct CriRuntime {
    runtime: RuntimeServiceClient<Channel>,
    images: ImageServiceClient<Channel>,
    /// The label of this agent's sandboxes and containers. Empty if the runtime has no others.
    owner: HashMap<String, String>,
    stop_calls: StopCalls,
}

impl CriRuntime {
    /// Connects lazily, and anew when the socket comes back: a runtime that restarts is no new `CriRuntime`.
    pub fn new(socket: &Path) -> Self {
        let socket: PathBuf = socket.to_owned();
        let connector = service_fn(move |_: Uri| {
            let socket = socket.clone();
            async move { Ok::<_, std::io::Error>(TokioIo::new(UnixStream::connect(socket).await?)) }
        });
        // The address is never resolved: the connector knows the socket.
        let channel =
            Endpoint::from_static("http://runtime.invalid").connect_with_connector_lazy(connector);
        CriRuntime {
            runtime: RuntimeServiceClient::new(channel.clone())
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES),
            images: ImageServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES),
            owner: HashMap::new(),
            stop_calls: StopCalls::default(),
        }
    }

    async fn container(&self, listed: cri::Container) -> Result<Option<Container>, RuntimeError> {
        let request = cri::ContainerStatusRequest {
            container_id: listed.id.clone(),
            verbose: false,
        };
        let answer = self
            .runtime
            .clone()
            .container_status(within(request, CALL_TIMEOUT))
            .await;
        let status = match answer
            .map_err(error)
            .map(|response| response.into_inner().status)
        {
            Ok(Some(status)) => status,
            // Removed since the list.
            Ok(None) | Err(RuntimeError::NotFound(_)) => return Ok(None),
            Err(error) => return Err(error),
        };
        let annotation = |name: &str| status.annotations.get(name).cloned().unwrap_or_default();
        Ok(Some(Container {
            name: status
                .labels
                .get(LABEL_CONTAINER_NAME)
                .cloned()
                .unwrap_or_default(),
            sandbox_id: listed.pod_sandbox_id,
            attempt: annotation(ANNOTATION_RESTART_COUNT).parse().unwrap_or(0),
            state: match status.state() {
                cri::ContainerState::ContainerCreated => State::Created,
                cri::ContainerState::ContainerRunning => State::Running,
                cri::ContainerState::ContainerExited => State::Exited,
                cri::ContainerState::ContainerUnknown => State::Unknown,
            },
            stop_signal: stop_signal::from_cri(status.stop_signal()),
            spec_hash: annotation(ANNOTATION_HASH),
            backoff_s: annotation(ANNOTATION_BACKOFF).parse().unwrap_or(0),
            image: status.image.map_or_default(|image| image.image),
            image_id: status.image_ref,
            created_at: time(status.created_at).unwrap_or_default(),
            started_at: time(status.started_at),
            finished_at: time(status.finished_at),
            exit_code: status.exit_code,
            reason: status.reason,
            message: status.message,
            user: status.user.and_then(responses::user),
            id: status.id,
        }))
    }

    async fn sandbox(&self, listed: cri::PodSandbox) -> Result<Option<Sandbox>, RuntimeError> {
        let request = cri::PodSandboxStatusRequest {
            pod_sandbox_id: listed.id.clone(),
            verbose: false,
        };
        let answer = self
            .runtime
            .clone()
            .pod_sandbox_status(within(request, CALL_TIMEOUT))
            .await;
        let status = match answer
            .map_err(error)
            .map(|response| response.into_inner().status)
        {
            Ok(Some(status)) => status,
            Ok(None) | Err(RuntimeError::NotFound(_)) => return Ok(None),
            Err(error) => return Err(error),
        };
        let network = status.network.clone().unwrap_or_default();
        let first = (!network.ip.is_empty()).then_some(network.ip);
        Ok(Some(Sandbox {
            attempt: status
                .metadata
                .as_ref()
                .map_or(0, |metadata| metadata.attempt),
            ready: status.state() == cri::PodSandboxState::SandboxReady,
            ips: first
                .into_iter()
                .chain(network.additional_ips.into_iter().map(|ip| ip.ip))
                .collect(),
            id: status.id,
        }))
    }

    async fn listed(
        &self,
        labels: HashMap<String, String>,
    ) -> Result<(Vec<cri::PodSandbox>, Vec<cri::Container>), RuntimeError> {
        let labels = self.with_owner(labels);
        let sandboxes = cri::ListPodSandboxRequest {
            filter: Some(cri::PodSandboxFilter {
                label_selector: labels.clone(),
                ..Default::default()
            }),
        };
        let containers = cri::ListContainersRequest {
            filter: Some(cri::ContainerFilter {
                label_selector: labels,
                ..Default::default()
            }),
        };
        let mut client = self.runtime.clone();
        let sandboxes = client
            .list_pod_sandbox(within(sandboxes, CALL_TIMEOUT))
            .await
            .map_err(error)?;
        let containers = client
            .list_containers(within(containers, CALL_TIMEOUT))
            .await
            .map_err(error)?;
        Ok((
            sandboxes.into_inner().items,
            containers.into_inner().containers,
        ))
    }
}

#[async_trait]
impl ContainerRuntime for CriRuntime {
    async fn version(&self) -> Result<String, RuntimeError> {
        let request = cri::VersionRequest {
            version: String::new(),
        };
        let version = self
            .runtime
            .clone()
            .version(within(request, Duration::from_secs(5)))
            .await
            .map_err(error)?
            .into_inner();
        // Debian's containerd calls itself `1.6.20~ds1`.
        let number = version
            .runtime_version
            .split(['~', '+'])
            .next()
            .unwrap_or_default()
            .trim_start_matches('v');
        Ok(format!("{}://{number}", version.runtime_name))
    }

    async fn status(&self) -> Result<RuntimeStatus, RuntimeError> {
        let request = within(cri::StatusRequest { verbose: false }, CALL_TIMEOUT);
        let answer = self.runtime.clone().status(request).await.map_err(error)?;
        Ok(responses::status(answer.into_inner()))
    }

    async fn writable_layers(&self, uid: &str) -> Result<Vec<WritableLayer>, RuntimeError> {
        let request = cri::ListContainerStatsRequest {
            filter: Some(cri::ContainerStatsFilter {
                label_selector: HashMap::from([(LABEL_POD_UID.to_owned(), uid.to_owned())]),
                ..Default::default()
            }),
        };
        let mut client = self.runtime.clone();
        let answer = client
            .list_container_stats(within(request, CALL_TIMEOUT))
            .await;
        let stats = answer.map_err(error)?.into_inner().stats;
        Ok(stats
            .into_iter()
            .filter_map(responses::writable_layer)
            .collect())
    }

    async fn container_stats(&self) -> Result<Vec<ContainerStats>, RuntimeError> {
        let filter = Some(cri::ContainerStatsFilter {
            label_selector: self.owner.clone(),
            ..Default::default()
        });
        let request = within(cri::ListContainerStatsRequest { filter }, CALL_TIMEOUT);
        let answer = self.runtime.clone().list_container_stats(request).await;
        let stats = answer.map_err(error)?.into_inner().stats.into_iter();
        Ok(stats.filter_map(responses::container_stats).collect())
    }

    async fn list(&self) -> Result<BTreeMap<String, PodSummary>, RuntimeError> {
        let (sandboxes, containers) = self.listed(HashMap::new()).await?;
        let mut held: BTreeMap<String, PodSummary> = BTreeMap::new();
        for sandbox in sandboxes {
            if let Some(pod) = summary(&mut held, &sandbox.labels) {
                pod.has_ready_sandbox |= sandbox.state() == cri::PodSandboxState::SandboxReady;
                pod.fingerprint.push((sandbox.id, sandbox.state));
            }
        }
        for container in containers {
            if let Some(pod) = summary(&mut held, &container.labels) {
                pod.is_running |= matches!(
                    container.state(),
                    cri::ContainerState::ContainerRunning | cri::ContainerState::ContainerUnknown
                );
                pod.fingerprint.push((container.id, container.state));
            }
        }
        held.values_mut().for_each(|pod| pod.fingerprint.sort());
        Ok(held)
    }

    async fn sandbox_ids(&self) -> Result<BTreeSet<String>, RuntimeError> {
        let request = within(cri::ListPodSandboxRequest::default(), CALL_TIMEOUT);
        let answer = self.runtime.clone().list_pod_sandbox(request).await;
        let sandboxes = answer.map_err(error)?.into_inner().items;
        Ok(sandboxes.into_iter().map(|sandbox| sandbox.id).collect())
    }

    async fn observe(&self, uid: &str) -> Result<Observed, RuntimeError> {
        let labels = HashMap::from([(LABEL_POD_UID.to_owned(), uid.to_owned())]);
        let (sandboxes, containers) = self.listed(labels).await?;
        let sandboxes =
            try_join_all(sandboxes.into_iter().map(|listed| self.sandbox(listed))).await?;
        let containers =
            try_join_all(containers.into_iter().map(|listed| self.container(listed))).await?;
        Ok(Observed {
            sandboxes: sandboxes.into_iter().flatten().collect(),
            containers: containers.into_iter().flatten().collect(),
        })
    }

    async fn run_sandbox(
        &self,
        config: PodSandboxConfig,
        handler: &str,
    ) -> Result<String, RuntimeError> {
        let request = cri::RunPodSandboxRequest {
            config: Some(PodSandboxConfig {
                labels: self.with_owner(config.labels),
                ..config
            }),
            runtime_handler: handler.to_owned(),
        };
        let answer = self
            .runtime
            .clone()
            .run_pod_sandbox(within(request, CREATE_TIMEOUT))
            .await
            .map_err(error)?;
        Ok(answer.into_inner().pod_sandbox_id)
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let request = cri::StopPodSandboxRequest {
            pod_sandbox_id: id.to_owned(),
        };
        gone_is_fine(
            self.runtime
                .clone()
                .stop_pod_sandbox(within(request, CREATE_TIMEOUT))
                .await,
        )
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let request = cri::RemovePodSandboxRequest {
            pod_sandbox_id: id.to_owned(),
        };
        gone_is_fine(
            self.runtime
                .clone()
                .remove_pod_sandbox(within(request, CREATE_TIMEOUT))
                .await,
        )
    }

    async fn create_container(
        &self,
        sandbox_id: &str,
        config: ContainerConfig,
        sandbox: PodSandboxConfig,
    ) -> Result<String, RuntimeError> {
        let request = cri::CreateContainerRequest {
            pod_sandbox_id: sandbox_id.to_owned(),
            config: Some(ContainerConfig {
                labels: self.with_owner(config.labels),
                ..config
            }),
            sandbox_config: Some(sandbox),
        };
        let answer = self
            .runtime
            .clone()
            .create_container(within(request, CREATE_TIMEOUT))
            .await
            .map_err(error)?;
        Ok(answer.into_inner().container_id)
    }

    async fn start_container(&self, id: &str) -> Result<(), RuntimeError> {
        let request = cri::StartContainerRequest {
            container_id: id.to_owned(),
        };
        self.runtime
            .clone()
            .start_container(within(request, CREATE_TIMEOUT))
            .await
            .map(drop)
            .map_err(error)
    }

    async fn stop_container(&self, id: &str, grace_s: u32) -> Result<(), RuntimeError> {
        let request = cri::StopContainerRequest {
            container_id: id.to_owned(),
            timeout: i64::from(grace_s),
        };
        let patience = Duration::from_secs(u64::from(grace_s)) + CREATE_TIMEOUT;
        let mut client = self.runtime.clone();
        let call = async move { client.stop_container(within(request, patience)).await };
        gone_is_fine(self.stop_calls.run(Box::pin(call)).await)
    }

    async fn wait_for_stop_signals(&self) {
        self.stop_calls.wait_for_signals().await;
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        let request = cri::RemoveContainerRequest {
            container_id: id.to_owned(),
        };
        gone_is_fine(
            self.runtime
                .clone()
                .remove_container(within(request, CREATE_TIMEOUT))
                .await,
        )
    }

    async fn update_container_resources(
        &self,
        id: &str,
        resources: cri::LinuxContainerResources,
    ) -> Result<(), RuntimeError> {
        let request = cri::UpdateContainerResourcesRequest {
            container_id: id.to_owned(),
            linux: Some(resources),
            ..Default::default()
        };
        let mut client = self.runtime.clone();
        let answer = client
            .update_container_resources(within(request, CALL_TIMEOUT))
            .await;
        answer.map(drop).map_err(error)
    }

    async fn exec(
        &self,
        id: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<ExecOutput, RuntimeError> {
        let request = cri::ExecSyncRequest {
            container_id: id.to_owned(),
            cmd: command.to_vec(),
            timeout: timeout.as_secs().max(1) as i64,
        };
        let patience = timeout + Duration::from_secs(10);
        let answer = self
            .runtime
            .clone()
            .exec_sync(within(request, patience))
            .await
            .map_err(error)?
            .into_inner();
        Ok(ExecOutput {
            exit_code: answer.exit_code,
            stdout: answer.stdout,
            stderr: answer.stderr,
        })
    }

    async fn stream_url(&self, request: StreamRequest) -> Result<String, RuntimeError> {
        let mut runtime = self.runtime.clone();
        let url = match request {
            StreamRequest::Exec(request) => {
                let answer = runtime.exec(within(request, CALL_TIMEOUT)).await;
                answer.map(|answer| answer.into_inner().url)
            }
            StreamRequest::Attach(request) => {
                let answer = runtime.attach(within(request, CALL_TIMEOUT)).await;
                answer.map(|answer| answer.into_inner().url)
            }
            StreamRequest::PortForward(request) => {
                let answer = runtime.port_forward(within(request, CALL_TIMEOUT)).await;
                answer.map(|answer| answer.into_inner().url)
            }
        };
        url.map_err(error)
    }

    async fn reopen_log(&self, id: &str) -> Result<(), RuntimeError> {
        let request = cri::ReopenContainerLogRequest {
            container_id: id.to_owned(),
        };
        self.runtime
            .clone()
            .reopen_container_log(within(request, CALL_TIMEOUT))
            .await
            .map(drop)
            .map_err(error)
    }

    async fn image(&self, reference: &str) -> Result<Option<Image>, RuntimeError> {
        let request = cri::ImageStatusRequest {
            image: Some(spec(reference)),
            verbose: true,
        };
        let answer = self
            .images
            .clone()
            .image_status(within(request, CALL_TIMEOUT))
            .await
            .map_err(error)?;
        Ok(responses::image(answer.into_inner()))
    }

    async fn list_images(&self) -> Result<Vec<StoredImage>, RuntimeError> {
        let request = within(cri::ListImagesRequest::default(), CALL_TIMEOUT);
        let answer = self.images.clone().list_images(request).await;
        let images = answer.map_err(error)?.into_inner().images.into_iter();
        let images = images.map(|image| StoredImage {
            names: [image.repo_tags, image.repo_digests].concat(),
            size_bytes: image.size,
            id: image.id,
            pinned: image.pinned,
        });
        Ok(images.collect())
    }

    async fn images_in_use(&self) -> Result<BTreeSet<String>, RuntimeError> {
        let request = within(cri::ListContainersRequest::default(), CALL_TIMEOUT);
        let answer = self.runtime.clone().list_containers(request).await;
        let containers = answer.map_err(error)?.into_inner().containers.into_iter();
        // Runtimes differ in which of these has the id.
        let names = containers.flat_map(|one| {
            [
                one.image_id,
                one.image_ref,
                one.image.unwrap_or_default().image,
            ]
        });
        Ok(names.collect())
    }

    async fn remove_image(&self, id: &str) -> Result<(), RuntimeError> {
        let request = cri::RemoveImageRequest {
            image: Some(spec(id)),
        };
        gone_is_fine(
            self.images
                .clone()
                .remove_image(within(request, CREATE_TIMEOUT))
                .await,
        )
    }

    async fn image_filesystem(&self) -> Result<Option<ImageFilesystem>, RuntimeError> {
        let request = within(cri::ImageFsInfoRequest {}, CALL_TIMEOUT);
        let answer = self.images.clone().image_fs_info(request).await;
        let found = answer.map_err(error)?.into_inner().image_filesystems;
        Ok(found.into_iter().next().map(|usage| ImageFilesystem {
            mountpoint: usage.fs_id.unwrap_or_default().mountpoint.into(),
            used_bytes: usage.used_bytes.unwrap_or_default().value,
            inodes_used: usage.inodes_used.unwrap_or_default().value,
        }))
    }

    async fn cgroup_driver(&self) -> Result<Option<CgroupDriver>, RuntimeError> {
        let request = within(cri::RuntimeConfigRequest {}, CALL_TIMEOUT);
        let linux = match self.runtime.clone().runtime_config(request).await {
            Ok(answer) => answer.into_inner().linux,
            Err(status) if status.code() == Code::Unimplemented => None,
            Err(status) => return Err(error(status)),
        };
        Ok(linux.map(|linux| match linux.cgroup_driver() {
            cri::CgroupDriver::Systemd => CgroupDriver::Systemd,
            cri::CgroupDriver::Cgroupfs => CgroupDriver::Cgroupfs,
        }))
    }

    async fn pull(
        &self,
        reference: &str,
        auth: Option<AuthConfig>,
        sandbox: PodSandboxConfig,
    ) -> Result<(), RuntimeError> {
        let request = cri::PullImageRequest {
            image: Some(spec(reference)),
            auth,
            sandbox_config: Some(sandbox),
        };
        self.images
            .clone()
            .pull_image(within(request, PULL_TIMEOUT))
            .await
            .map(drop)
            .map_err(error)
    }
}

/// The entry of the pod that the labels name. `None` for what others run on the same runtime.
fn summary<'a>(
    pods: &'a mut BTreeMap<String, PodSummary>,
    labels: &HashMap<String, String>,
) -> Option<&'a mut PodSummary> {
    let pod = pods.entry(labels.get(LABEL_POD_UID)?.clone()).or_default();
    pod.namespace = labels.get(LABEL_POD_NAMESPACE).cloned().unwrap_or_default();
    pod.name = labels.get(LABEL_POD_NAME).cloned().unwrap_or_default();
    Some(pod)
}

fn spec(reference: &str) -> cri::ImageSpec {
    cri::ImageSpec {
        image: reference.to_owned(),
        ..Default::default()
    }
}

fn within<T>(message: T, patience: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(patience);
    request
}

/// Stopping or removing what is not there has been done already.
fn gone_is_fine<T>(answer: Result<T, Status>) -> Result<(), RuntimeError> {
    match answer.map(drop).map_err(error) {
        Err(RuntimeError::NotFound(_)) => Ok(()),
        other => other,
    }
}

fn error(status: Status) -> RuntimeError {
    let message = status.message().to_owned();
    match status.code() {
        Code::NotFound => RuntimeError::NotFound(message),
        Code::Unavailable => RuntimeError::Unavailable(message),
        _ => RuntimeError::Failed(message),
    }
}

/// Nanoseconds since 1970; 0 is never.
fn time(nanos: i64) -> Option<Timestamp> {
    (nanos != 0).then(|| Timestamp::from_timestamp_nanos(nanos))
}
