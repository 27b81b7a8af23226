//! A connection to one member of either system, and the measured calls. Both systems use the same gRPC channel settings.

use super::System;
use crate::pki::Pki;
use anyhow::{Context, Result};
use bytes::Bytes;
use etcd::kv_client::KvClient;
use proto::log_client::LogClient;
use proto::{GetRequest, PutRequest};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

#[allow(clippy::all)]
mod proto {
    tonic::include_proto!("reckon.log.v1");
}

#[allow(clippy::all)]
mod etcd {
    tonic::include_proto!("etcdserverpb");
}

/// Cheap to clone; clones share the one HTTP/2 connection.
#[derive(Clone)]
pub enum Connection {
    Etcd(KvClient<Channel>),
    Reckon(LogClient<Channel>),
}

impl Connection {
    pub async fn open(system: System, address: &str, pki: &Pki) -> Result<Self> {
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(&pki.authority))
            .identity(Identity::from_pem(&pki.certificate, &pki.key));
        let channel = Endpoint::from_shared(format!("https://{address}"))?
            .tls_config(tls)?
            .tcp_nodelay(true)
            .connect()
            .await
            .with_context(|| format!("failed to connect to {address}"))?;
        Ok(match system {
            System::Etcd => Self::Etcd(KvClient::new(channel)),
            System::Reckon => Self::Reckon(LogClient::new(channel)),
        })
    }

    pub async fn put(&mut self, key: &str, value: Bytes) -> Result<()> {
        match self {
            Self::Etcd(client) => {
                let request = etcd::Entry {
                    key: key.to_owned().into(),
                    value,
                    lease: 0,
                };
                client.put(request).await?;
            }
            Self::Reckon(client) => {
                let request = PutRequest {
                    key: key.to_owned(),
                    value,
                };
                client.put(request).await?;
            }
        }
        Ok(())
    }

    /// A linearizable read in both systems. Fails if the key does not exist.
    pub async fn get(&mut self, key: &str) -> Result<()> {
        let found = match self {
            Self::Etcd(client) => {
                let request = etcd::Keys {
                    key: key.to_owned().into(),
                    ..etcd::Keys::default()
                };
                client.range(request).await?.into_inner().count == 1
            }
            Self::Reckon(client) => {
                let request = GetRequest {
                    key: key.to_owned(),
                };
                !client.get(request).await?.into_inner().value.is_empty()
            }
        };
        anyhow::ensure!(found, "{key} was not found");
        Ok(())
    }
}
