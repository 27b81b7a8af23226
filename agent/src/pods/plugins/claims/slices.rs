//! Has the node's ResourceSlices removed once their driver is gone, so that no more pods are sent to devices that nothing prepares.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, timeout};

use super::{CALL_TIMEOUT, Claims, lock};
use crate::proto::storage_request::Kind;
use crate::proto::{SliceRemoval, StorageRequest};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// For a driver to come back, as in the kubelet.
const GRACE: Duration = Duration::from_secs(30);

impl Claims {
    /// Never returns. The first removal also covers the drivers that went while the agent was down.
    pub async fn remove_stale_slices(&self) {
        let (mut last_seen, mut not_before, mut is_first) =
            (BTreeMap::new(), Instant::now() + GRACE, true);
        loop {
            sleep(CHECK_INTERVAL).await;
            let arrivals = std::mem::take(&mut *lock(&self.arrivals));
            last_seen.extend(arrivals.into_iter().map(|name| (name, Instant::now())));
            let drivers = lock(&self.drivers).clone();
            for (name, registration, socket) in drivers {
                // A driver that has crashed leaves its socket behind.
                if registration.strong_count() > 0 && UnixStream::connect(socket).await.is_ok() {
                    last_seen.insert(name, Instant::now());
                }
            }
            let (gone, present): (BTreeMap<_, _>, _) = last_seen
                .clone()
                .into_iter()
                .partition(|it| it.1.elapsed() > GRACE);
            let Some(server) = self
                .server
                .get()
                .filter(|_| Instant::now() >= not_before && (is_first || !gone.is_empty()))
            else {
                continue;
            };
            let removal = SliceRemoval {
                drivers: if is_first { &present } else { &gone }
                    .keys()
                    .cloned()
                    .collect(),
                of_all_others: is_first,
            };
            match timeout(
                CALL_TIMEOUT,
                server.storage(StorageRequest {
                    kind: Some(Kind::SliceRemoval(removal)),
                }),
            )
            .await
            {
                Ok(Ok(_)) => (last_seen, is_first) = (present, false),
                failure => {
                    tracing::debug!(?failure, "failed to remove stale ResourceSlices; retrying");
                    not_before = Instant::now() + GRACE;
                }
            }
        }
    }
}
