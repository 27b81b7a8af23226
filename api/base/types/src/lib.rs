//! Kubernetes types and rules shared by the API, the controllers and the agent. Each idea has one implementation, here.
//!
//! The package is pure: it does no I/O and knows no store. Time and randomness arrive as arguments.

pub mod access;
pub mod audit;
pub mod build;
pub mod certificates;
pub mod cluster_settings;
pub mod conditions;
pub mod cron;
pub mod csi;
pub mod deaths;
pub mod decode;
pub mod definition;
pub mod deletion;
pub mod error;
pub mod events;
pub mod field_error;
pub mod json;
pub mod local_volume;
pub mod names;
pub mod network_policy;
pub mod node_notices;
pub mod pod;
pub mod quantity;
pub mod quota;
pub mod references;
pub mod replicas;
pub mod resources;
pub mod scheduler_config;
pub mod selector;
pub mod simulated_pod;
pub mod time_zone;
pub mod toleration;
pub mod write;

pub use k8s_openapi;

/// The Kubernetes release whose API is served. Servers and nodes both report it.
pub const KUBERNETES_VERSION: &str = "1.38.0";

/// The second number of [`KUBERNETES_VERSION`].
pub fn kubernetes_minor() -> u32 {
    KUBERNETES_VERSION
        .split('.')
        .nth(1)
        .and_then(|it| it.parse().ok())
        .expect("the version has three numbers")
}

/// An immutable string that is cheap to clone, and needs no allocation up to 23 bytes.
pub type Text = smol_str::SmolStr;

/// The annotation of a Node with its agent's public WireGuard key, in base64.
pub const WIREGUARD_KEY: &str = "reckon.dev/wireguard-key";
