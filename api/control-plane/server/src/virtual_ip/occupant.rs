//! Finds out whether another cluster answers at the virtual IP.
//!
//! Followers ask in advance, so a failover does not wait for a dead holder's answer.

use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use replica::{Replica, Topic};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::succession::greeting::{self, Greeting};

const INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_millis(500);
/// How long an answer counts.
const LIFETIME: Duration = Duration::from_secs(10);
/// How long the kernel may keep a killed holder's address: its lifetime, and the rounding of the kernel's timer.
const STALE_ADDRESS: Duration = Duration::from_secs(4);
/// Enough for an election and its repetition.
const ELECTION_TIMEOUTS: u32 = 4;

/// Whether a server accepts a connection there within the time that a failover takes. This host may have held the address a moment ago.
pub async fn is_in_use(address: SocketAddr, election_timeout: Duration) -> bool {
    let deadline = Instant::now() + STALE_ADDRESS + election_timeout * ELECTION_TIMEOUTS;
    while !is_answered(address).await {
        if Instant::now() >= deadline {
            return false;
        }
        sleep(TIMEOUT).await;
    }
    true
}

async fn is_answered(address: SocketAddr) -> bool {
    matches!(
        timeout(TIMEOUT, TcpStream::connect(address)).await,
        Ok(Ok(_))
    )
}

pub(super) struct Occupant {
    replica: Replica,
    address: SocketAddr,
    /// When this cluster last answered.
    own: Mutex<Option<Instant>>,
}

impl Occupant {
    pub fn new(replica: &Replica, address: SocketAddr) -> Self {
        Self {
            replica: replica.clone(),
            address,
            own: Mutex::default(),
        }
    }

    /// Never returns.
    pub async fn follow(&self) {
        loop {
            let status = self.replica.node().status();
            let follows = !status.leads() && status.leader.is_some();
            sleep(if follows && self.is_own().await.is_some() {
                INTERVAL
            } else {
                TIMEOUT
            })
            .await;
        }
    }

    pub async fn may_take(&self) -> bool {
        let own = *self.own.lock().unwrap_or_else(PoisonError::into_inner);
        // Another CA's server, or another program, accepts a connection and gives no greeting.
        if own.is_some_and(|at| at.elapsed() < LIFETIME)
            || !is_answered(self.address).await
            || self.is_own().await == Some(true)
        {
            return true;
        }
        // The holder may have just let go of the address.
        if is_answered(self.address).await {
            let warning = format!(
                "another cluster answers at the virtual IP {}, so {} does not take it. Stop that cluster, or use --ignore-other-cluster",
                self.address,
                self.replica.name()
            );
            self.replica
                .notices()
                .raise(Topic::VirtualIp, warning, LIFETIME);
            sleep(TIMEOUT).await;
        }
        false
    }

    /// None: no server of this CA has answered.
    async fn is_own(&self) -> Option<bool> {
        let own = Greeting::of(&self.replica);
        let holder = greeting::holder_of(self.address);
        let theirs = greeting::exchange(&self.replica, &own, &holder, TIMEOUT).await;

        let is_own = theirs.ok()?.is_same_cluster(&Greeting::of(&self.replica));
        *self.own.lock().unwrap_or_else(PoisonError::into_inner) = is_own.then(Instant::now);
        Some(is_own)
    }
}
