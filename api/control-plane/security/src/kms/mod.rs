//! Wraps data keys with a Kubernetes KMS v2 plugin, over gRPC on a unix socket.

mod client;
mod health;
#[cfg(test)]
mod mock;
#[cfg(test)]
mod tests;

pub use client::KmsClient;
pub use health::KmsHealth;

/// The messages and services of `kms.proto`.
pub mod proto {
    tonic::include_proto!("v2");
}
