//! A small device plugin. It prefers the devices with the highest ids, and refuses to allocate one named `broken`.

use std::path::Path;
use std::sync::{Arc, Mutex};

use agent_protocol::plugins::devices::device_plugin_server::{DevicePlugin, DevicePluginServer};
use agent_protocol::plugins::devices::{
    AllocateRequest, AllocateResponse, CdiDevice, ContainerAllocateResponse, Device, DeviceIds,
    DevicePluginOptions, DeviceSpec, Empty, ListAndWatchResponse, Mount,
    PreferredAllocationRequest, PreferredAllocationResponse,
};
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tokio_stream::wrappers::{UnixListenerStream, WatchStream};
use tonic::{Request, Response, Status};

use crate::unix_grpc;

#[derive(Clone, Default)]
pub struct Plugin {
    /// An id that ends with `!` is unhealthy. An empty list ends the stream.
    pub devices: watch::Sender<Vec<&'static str>>,
    /// The ids of each PreStartContainer call.
    pub started: Arc<Mutex<Vec<String>>>,
}

impl Plugin {
    pub fn serve(&self, socket: &Path) {
        let incoming = UnixListenerStream::new(unix_grpc::bind(socket).unwrap());
        let service = DevicePluginServer::new(self.clone());
        let router = tonic::transport::Server::builder().add_service(service);
        tokio::spawn(router.serve_with_incoming(incoming));
    }
}

#[tonic::async_trait]
impl DevicePlugin for Plugin {
    type ListAndWatchStream = BoxStream<'static, Result<ListAndWatchResponse, Status>>;

    async fn get_device_plugin_options(
        &self,
        _: Request<Empty>,
    ) -> Result<Response<DevicePluginOptions>, Status> {
        Ok(Response::new(DevicePluginOptions {
            pre_start_required: true,
            get_preferred_allocation_available: true,
        }))
    }

    async fn list_and_watch(
        &self,
        _: Request<Empty>,
    ) -> Result<Response<Self::ListAndWatchStream>, Status> {
        let device = |id: &str| Device {
            id: id.trim_end_matches('!').to_owned(),
            health: if id.ends_with('!') {
                "Unhealthy"
            } else {
                "Healthy"
            }
            .to_owned(),
        };
        let lists = WatchStream::new(self.devices.subscribe())
            .take_while(|ids| std::future::ready(!ids.is_empty()))
            .map(move |ids| ListAndWatchResponse {
                devices: ids.into_iter().map(device).collect(),
            });
        Ok(Response::new(lists.map(Ok).boxed()))
    }

    async fn get_preferred_allocation(
        &self,
        request: Request<PreferredAllocationRequest>,
    ) -> Result<Response<PreferredAllocationResponse>, Status> {
        let mut ids = request
            .into_inner()
            .container_requests
            .remove(0)
            .available_ids;
        ids.sort_by(|a, b| b.cmp(a));
        Ok(Response::new(PreferredAllocationResponse {
            container_responses: vec![DeviceIds { ids }],
        }))
    }

    async fn allocate(
        &self,
        request: Request<AllocateRequest>,
    ) -> Result<Response<AllocateResponse>, Status> {
        let ids = request.into_inner().container_requests.remove(0).ids;
        if ids.iter().any(|id| id == "broken") {
            return Err(Status::internal("the device does not answer"));
        }
        let device = |id: &String| DeviceSpec {
            container_path: format!("/dev/{id}"),
            host_path: "/dev/null".to_owned(),
            permissions: "rw".to_owned(),
        };
        let answer = ContainerAllocateResponse {
            envs: [("WIDGETS".to_owned(), ids.join(","))].into(),
            mounts: vec![Mount {
                container_path: "/lib/widget".to_owned(),
                host_path: "/opt/widget".to_owned(),
                read_only: true,
            }],
            devices: ids.iter().map(device).collect(),
            annotations: [("example.com/widgets".to_owned(), "yes".to_owned())].into(),
            cdi_devices: vec![CdiDevice {
                name: "example.com/widget=all".to_owned(),
            }],
        };
        Ok(Response::new(AllocateResponse {
            container_responses: vec![answer],
        }))
    }

    async fn pre_start_container(
        &self,
        request: Request<DeviceIds>,
    ) -> Result<Response<Empty>, Status> {
        let ids = request.into_inner().ids.join(",");
        self.started.lock().unwrap().push(ids);
        Ok(Response::new(Empty {}))
    }
}
