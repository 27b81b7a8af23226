//! Serves the kubelet's PodResources API at `pod-resources/kubelet.sock`.

use std::path::PathBuf;
use std::sync::Arc;

use agent_protocol::plugins::pod_resources::pod_resources_lister_server::{
    PodResourcesLister, PodResourcesListerServer,
};
use agent_protocol::plugins::pod_resources::{
    Allocatable, Container, Devices, Empty, FoundPod, Pod, PodName, Pods,
};
use agent_protocol::plugins::pod_resources_alpha::pod_resources_lister_server as alpha;
use tonic::{Request, Response, Status};

use super::Monitor;
use crate::unix_grpc;

pub(crate) async fn serve(monitor: Arc<Monitor>, socket: PathBuf) {
    let _ = std::fs::remove_file(&socket);
    let serving = async {
        let incoming = unix_grpc::incoming(unix_grpc::bind(&socket)?);
        let router = tonic::transport::Server::builder()
            .add_service(alpha::PodResourcesListerServer::from_arc(monitor.clone()))
            .add_service(PodResourcesListerServer::from_arc(monitor));
        router
            .serve_with_incoming(incoming)
            .await
            .map_err(std::io::Error::other)
    };
    if let Err(error) = serving.await {
        tracing::error!(socket = %socket.display(), %error, "failed to serve the PodResources API");
    }
}

fn devices(all: Vec<(String, Vec<String>)>) -> Vec<Devices> {
    all.into_iter()
        .map(|(resource, ids)| Devices { resource, ids })
        .collect()
}

fn active_pods(monitor: &Monitor) -> impl Iterator<Item = Pod> {
    let views = monitor
        .views()
        .into_iter()
        .filter(|view| !view.handle.is_terminated());
    views.map(|view| {
        let (meta, spec) = (&view.pod.metadata, &view.pod.spec);
        let lasting = spec
            .init_containers
            .iter()
            .filter(|it| it.is_sidecar())
            .chain(&spec.containers);
        let containers = lasting.map(|it| Container {
            name: it.name.clone(),
            claims: monitor.context.plugins.claims.listed(&meta.uid, &it.name),
            devices: devices(
                monitor
                    .context
                    .plugins
                    .devices
                    .of_container(&meta.uid, &it.name),
            ),
        });
        Pod {
            name: meta.name.clone(),
            namespace: meta.namespace.clone(),
            containers: containers.collect(),
        }
    })
}

#[tonic::async_trait]
impl PodResourcesLister for Monitor {
    async fn list(&self, _: Request<Empty>) -> Result<Response<Pods>, Status> {
        Ok(Response::new(Pods {
            pods: active_pods(self).collect(),
        }))
    }

    async fn get(&self, request: Request<PodName>) -> Result<Response<FoundPod>, Status> {
        let PodName { name, namespace } = request.into_inner();
        match active_pods(self).find(|pod| pod.name == name && pod.namespace == namespace) {
            None => Err(Status::not_found(format!(
                "pod {namespace}/{name} does not run on this node"
            ))),
            pod => Ok(Response::new(FoundPod { pod })),
        }
    }

    async fn get_allocatable_resources(
        &self,
        _: Request<Empty>,
    ) -> Result<Response<Allocatable>, Status> {
        Ok(Response::new(Allocatable {
            devices: devices(self.context.plugins.devices.allocatable()),
        }))
    }
}

#[tonic::async_trait]
impl alpha::PodResourcesLister for Monitor {
    async fn list(&self, request: Request<Empty>) -> Result<Response<Pods>, Status> {
        PodResourcesLister::list(self, request).await
    }
}
