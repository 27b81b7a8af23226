//! Keeps the servers of a recovered cluster's predecessor from forming a second cluster.
//!
//! The successor's leader tells the old addresses, answers whoever asks, and renews a signed `marker` in the archive. A starting server
//! helps to elect no leader until it has looked for these. A cluster that already has a leader only warns, so nothing here stops one.
//!
//! Only a successor that has taken something over keeps them out. Old servers ask only at their members' addresses and their virtual
//! IP, so an answer proves that. A successor's own call counts once it has an old address, the archive or an old agent.

pub(crate) mod greeting;
mod marker;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use archive::lineage;
use futures::future::{OptionFuture, join_all};
use nodes::Hub;
use replica::peer_calls::serve_peers;
use replica::{Replica, Topic};
use seams::Peer;
use serde::{Deserialize, Serialize};
use settings::Settings;
use settings::table::ARCHIVE;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::Config;
use greeting::{Greeting, METHOD};
use marker::Markers;

const FILE: &str = "superseded";
/// What a silent peer, and an unreachable archive, add to a start at most.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(3);
const TELL_INTERVAL: Duration = Duration::from_secs(1);
/// The old addresses may belong to other machines after this.
const TELL_FOR_MS: i64 = 30 * 86_400_000;
/// A server whose last entry is older than this waits to be told. No recovery is faster.
const MIN_ABSENCE_MS: i64 = 20_000;
/// A live leader calls a newly started server well within this time.
const LEADER_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const WARNING_LIFETIME: Duration = Duration::from_secs(90);

/// The content of [`FILE`].
#[derive(Serialize, Deserialize)]
struct Told {
    /// This server's Raft group. A recovery from its disk changes that, and so voids the record.
    group: String,
    successor: Uuid,
}

pub(crate) struct Succession {
    replica: Replica,
    config: Config,
    settings: watch::Receiver<Arc<Settings>>,
    /// The first cluster that has said that it replaces this one.
    successor: OnceLock<Uuid>,
    hub: Hub,
    /// The archive has a replaced cluster's history.
    has_old_archive: AtomicBool,
}

impl Succession {
    pub fn new(hub: &Hub, config: &Config, settings: watch::Receiver<Arc<Settings>>) -> Arc<Self> {
        let replica = hub.replica();
        let this = Arc::new(Self {
            replica: replica.clone(),
            config: config.clone(),
            settings,
            successor: OnceLock::new(),
            hub: hub.clone(),
            has_old_archive: AtomicBool::new(false),
        });
        serve_peers(replica, METHOD, &this, |this, json| {
            if let Ok(theirs) = serde_json::from_slice(json) {
                this.hear(&theirs);
            }
            Greeting::of(&this.replica).encode()
        });
        replica.node().open_to_non_members(METHOD);
        this
    }

    fn hear(&self, theirs: &Greeting) {
        let (
            own,
            Greeting {
                cluster, server, ..
            },
        ) = (Greeting::of(&self.replica), theirs);
        if theirs.supersedes(&own) {
            self.successor.get_or_init(|| *cluster);
        }
        let (topic, what) = if theirs.supersedes(&own) || theirs.is_copy_of(&own) {
            (Topic::Successor, "that was recovered from this one")
        } else if own.supersedes(theirs) && theirs.is_serving {
            (Topic::Predecessor, "from which this one was recovered")
        } else {
            return;
        };
        let warning = format!(
            "the cluster {cluster} {what} is serving on {server}. Stop one of the two; for a rehearsal, use 'reckon recover --drill'"
        );
        self.replica
            .notices()
            .raise(topic, warning, WARNING_LIFETIME);
    }

    fn has_taken_over(&self) -> bool {
        let Some(old) = lineage::read(&self.replica.view()).predecessor else {
            return false;
        };
        // A recovery from a disk continues one of the old members.
        let is_old_member =
            agent_protocol::has_nodes_of(&old.cluster.to_string(), &old.successor.to_string());
        let members = self.replica.node().status().members;
        let has_old_address = members.iter().any(|member| {
            old.servers
                .values()
                .any(|address| *address == member.peer.address)
        });
        is_old_member
            || has_old_address
            || self.has_old_archive.load(Ordering::Relaxed)
            || self.hub.has_old_agent()
    }

    async fn greet(&self, peers: &[Peer], deadline: Duration) {
        if peers.is_empty() {
            return;
        }
        let own = if self.has_taken_over() {
            Greeting::of(&self.replica)
        } else {
            Greeting::of_copy(&self.replica)
        };
        let answers = join_all(
            peers
                .iter()
                .map(|peer| greeting::exchange(&self.replica, &own, peer, deadline)),
        )
        .await;
        answers
            .iter()
            .flatten()
            .for_each(|theirs| self.hear(theirs));
    }

    /// Allows elections, or says why this server must stay out.
    pub async fn admit(self: Arc<Self>, has_run: bool) -> Result<(), String> {
        let (node, directory) = (self.replica.node(), &self.replica.seams().directory);
        let stored = directory
            .read_file(FILE)
            .ok()
            .flatten()
            .and_then(|json| serde_json::from_slice::<Told>(&json).ok());
        let stored = stored
            .filter(|it| it.group == node.cluster())
            .map(|it| it.successor);
        let store = |told: Option<Uuid>| {
            let record = told.map(|successor| Told {
                group: node.cluster().to_owned(),
                successor,
            });
            if let Err(error) =
                directory.write_file(FILE, &serde_json::to_vec(&record).unwrap_or_default())
            {
                tracing::warn!(%error, "failed to record whether this server's cluster was replaced");
            }
        };
        let refusal = async {
            let marked = self.look().await;
            let told = self.successor.get().copied().or(stored);
            let successor = told.or(marked)?;
            if told != stored {
                store(told);
            }
            sleep(LEADER_WAIT).await;
            Some(successor)
        };
        let is_led = async {
            while !node.has_seen_leader() && has_run && !self.config.ignore_other_cluster {
                sleep(POLL_INTERVAL).await;
            }
        };
        let refusal = tokio::select! { biased; () = is_led => None, refusal = refusal => refusal };
        let Some(successor) = refusal else {
            if stored.is_some() || self.successor.get().is_some() {
                store(None);
            }
            node.allow_elections();
            return Ok(());
        };
        Err(format!(
            "its cluster was recovered as {successor}, so its former members cannot rejoin. If the recovery was a mistake or a drill, stop that cluster \
             and start the former members once with --ignore-other-cluster. Otherwise join each again with an empty directory and a token from 'reckon token create server'"
        ))
    }

    /// Asks the members' addresses and the virtual IP. Returns the successor that the archive has a fresh marker of.
    async fn look(&self) -> Option<Uuid> {
        let (node, view) = (self.replica.node(), self.replica.view());
        if view.level == 0 {
            return None;
        }
        let members = node
            .watch()
            .wait_for(|it| !it.members.is_empty())
            .await
            .ok()?
            .members
            .clone();
        let others = members
            .into_iter()
            .map(|it| it.peer)
            .filter(|it| it.id != node.id());
        let values = self.settings.borrow().clone();
        let peers = Vec::from_iter(
            others.chain(
                self.config
                    .virtual_address(&values)
                    .map(greeting::holder_of),
            ),
        );
        let is_local = self.config.listen.ip().is_loopback();
        let absence_ms = self.replica.seams().clock.wall_ms() as i64 - view.time().ms();
        let listening = sleep(if absence_ms.abs() > MIN_ABSENCE_MS && !is_local {
            2 * TELL_INTERVAL
        } else {
            Duration::ZERO
        });
        let marked = timeout(ARCHIVE_TIMEOUT, async {
            Markers::of(&self.replica, &self.config, &values)?
                .successor()
                .await
        });
        tokio::join!(biased; marked, self.greet(&peers, ASK_TIMEOUT), listening)
            .0
            .ok()?
    }

    /// Never returns.
    pub async fn run(self: Arc<Self>) {
        let telling = async {
            loop {
                tokio::join!(biased; self.replica.tick(TELL_INTERVAL), async { self.greet(&self.former_servers(), TELL_INTERVAL).await });
            }
        };
        tokio::join!(biased; telling, self.mark_archives()).0
    }

    /// In the archive that is in force. Never returns.
    async fn mark_archives(&self) {
        let mut settings = self.settings.clone();
        loop {
            let values = settings.borrow_and_update().clone();
            let markers = Markers::of(&self.replica, &self.config, &values);
            let marking = OptionFuture::from(markers.map(|it| it.run(&self.has_old_archive)));
            let is_other = |it: &Arc<Settings>| it.get(&ARCHIVE) != values.get(&ARCHIVE);
            let changed = async { settings.wait_for(is_other).await.is_ok() };
            tokio::select! {
                biased;
                true = changed => {}
                Some(()) = marking => {}
                else => std::future::pending().await,
            }
        }
    }

    /// Empty unless this server leads a successor.
    fn former_servers(&self) -> Vec<Peer> {
        let (status, view) = (self.replica.node().status(), self.replica.view());
        let is_due = |it: &lineage::Predecessor| {
            it.successor == view.cluster && self.replica.now().ms() - it.replaced_ms < TELL_FOR_MS
        };
        let predecessor = status
            .leads()
            .then(|| lineage::read(&view).predecessor)
            .flatten()
            .filter(is_due);
        let servers = predecessor.into_iter().flat_map(|it| it.servers);
        let gone = servers
            .filter(|(_, address)| status.members.iter().all(|it| it.peer.address != *address));
        // The ids are beyond any member's.
        gone.zip(1..)
            .map(|((name, address), number)| Peer {
                id: u64::MAX - number,
                name,
                address,
            })
            .collect()
    }
}
