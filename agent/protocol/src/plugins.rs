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

#[allow(clippy::all)]
pub mod dra {
    tonic::include_proto!("k8s.io.kubelet.pkg.apis.dra.v1");
}

// The generated code refers to it by its package's name.
use pod_resources as v1;

#[allow(clippy::all)]
pub mod pod_resources_alpha {
    tonic::include_proto!("v1alpha1");
}
