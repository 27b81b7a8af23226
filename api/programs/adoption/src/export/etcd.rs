//! Fills an empty etcd.

use super::layout::Entry;
use futures::{StreamExt, TryStreamExt, stream};
use proto::kv_client::KvClient;
use proto::lease_client::LeaseClient;
use std::error::Error;
use std::time::Duration;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

mod proto {
    tonic::include_proto!("etcdserverpb");
}

const TIMEOUT: Duration = Duration::from_secs(30);
const CONCURRENCY: usize = 128;
const COUNTER_KEY: &str = "/reckon/revision";
/// Writes between two compactions.
const MAX_STEP: u64 = 20_000;
/// kube-apiserver's default.
const EVENT_TTL_S: i64 = 3_600;

/// PEM.
pub struct EtcdTls {
    pub ca: Vec<u8>,
    pub certificate_and_key: Option<(Vec<u8>, Vec<u8>)>,
}

pub struct Etcd(Channel);

impl Etcd {
    pub async fn connect(url: &str, tls: Option<EtcdTls>) -> Result<Self, tonic::transport::Error> {
        let mut endpoint = Endpoint::from_shared(url.to_owned())?
            .connect_timeout(TIMEOUT)
            .timeout(TIMEOUT);
        if let Some(EtcdTls {
            ca,
            certificate_and_key,
        }) = tls
        {
            let mut config = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca));
            if let Some((certificate, key)) = certificate_and_key {
                config = config.identity(Identity::from_pem(certificate, key));
            }
            endpoint = endpoint.tls_config(config)?;
        }
        endpoint.connect().await.map(Self)
    }

    fn client(&self) -> KvClient<Channel> {
        KvClient::new(self.0.clone())
    }

    /// The number of keys, and the revision.
    pub async fn size(&self) -> Result<(u64, u64), String> {
        let all = proto::Keys {
            key: vec![0],
            range_end: vec![0],
            count_only: true,
        };
        let answer = self
            .client()
            .range(all)
            .await
            .map_err(failed("read etcd"))?
            .into_inner();
        Ok((
            answer.count as u64,
            answer.header.unwrap_or_default().revision as u64,
        ))
    }

    /// Takes one step towards a revision, and returns the one reached. etcd has no call for that, so each takes a write.
    pub async fn raise(&self, target: u64) -> Result<u64, String> {
        let steps = target.saturating_sub(self.size().await?.1).min(MAX_STEP);
        self.put(
            (0..steps).map(|_| Entry {
                key: COUNTER_KEY.to_owned(),
                value: Vec::new(),
                expires: false,
            }),
            0,
        )
        .await?;
        self.delete_counter().await?;
        self.compact().await
    }

    /// Tries a write of the largest entry's size, because etcd does not tell its limit. It leaves no key.
    pub async fn check_sizes(&self, entries: impl Iterator<Item = Entry>) -> Result<(), String> {
        let (bytes, key) = entries
            .map(|it| (it.key.len() + it.value.len(), it.key))
            .max()
            .unwrap_or_default();
        let probe = Entry {
            key: COUNTER_KEY.to_owned(),
            value: vec![0; bytes],
            expires: false,
        };
        self.put([probe].into_iter(), 0).await.map_err(|error| format!("etcd did not take {bytes} bytes, the size of {key} ({error}). Nothing was exported; raise its --max-request-bytes"))?;
        self.delete_counter().await
    }

    async fn delete_counter(&self) -> Result<(), String> {
        let counter = proto::Keys {
            key: COUNTER_KEY.into(),
            ..Default::default()
        };
        self.client()
            .delete_range(counter)
            .await
            .map(drop)
            .map_err(failed("write to etcd"))
    }

    /// Returns the number of entries. Afterwards a watch from an earlier revision fails, and so its client lists again.
    pub async fn fill(&self, entries: impl Iterator<Item = Entry>) -> Result<u64, String> {
        let written = self.put(entries, self.lease(EVENT_TTL_S).await?).await?;
        self.compact().await?;
        match self.size().await?.0 {
            count if count == written => Ok(written),
            count => Err(format!(
                "etcd has {count} keys instead of {written}, so something else writes to it"
            )),
        }
    }

    async fn lease(&self, seconds: i64) -> Result<i64, String> {
        let granted = LeaseClient::new(self.0.clone())
            .lease_grant(proto::Lifetime { seconds })
            .await;
        Ok(granted.map_err(failed("write to etcd"))?.into_inner().id)
    }

    async fn put(&self, entries: impl Iterator<Item = Entry>, lease: i64) -> Result<u64, String> {
        let puts = stream::iter(entries).map(
            async |Entry {
                       key,
                       value,
                       expires,
                   }| {
                let entry = proto::Entry {
                    key: key.clone().into(),
                    value,
                    lease: if expires { lease } else { 0 },
                };
                self.client()
                    .put(entry)
                    .await
                    .map_err(failed(&format!("write {key}")))
            },
        );
        puts.buffer_unordered(CONCURRENCY)
            .try_fold(0, async |count, _| Ok(count + 1))
            .await
    }

    async fn compact(&self) -> Result<u64, String> {
        let (_, revision) = self.size().await?;
        self.client()
            .compact(proto::Horizon {
                revision: revision as i64,
            })
            .await
            .map_err(failed("compact etcd"))?;
        Ok(revision)
    }
}

fn failed(what: &str) -> impl Fn(tonic::Status) -> String {
    move |status| {
        let cause = std::iter::successors(status.source(), |&error| error.source()).last();
        format!(
            "failed to {what}: {}",
            cause.map_or(status.message().to_owned(), ToString::to_string)
        )
    }
}
