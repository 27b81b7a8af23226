//! The gRPC protocols between a node and its plugins. The files in `plugins/` document them.

#[allow(clippy::all)]
pub mod registration {
    tonic::include_proto!("pluginregistration");
}

#[allow(clippy::all)]
pub mod csi {
    tonic::include_proto!("csi.v1");
}

#[allow(clippy::all)]
pub mod devices {
    tonic::include_proto!("v1beta1");
}

#[allow(clippy::all)]
pub mod pod_resources {
    tonic::include_proto!("v1");
}
