//! Opens a session: checks the Hello, vouches for its node meanwhile, and proposes the opening, whose revision is the epoch.

use super::Hub;
use super::identity::AgentIdentity;
use super::report::{self, Registration};
use super::session::SessionEnd;
use agent_protocol::proto::{Hello, Lineage, ServerMessage};
use agent_protocol::{has_nodes_of, replaces};
use eventstore::{Actor, Cause, Command, Expectation, Intent, Rejection, View};
use futures::FutureExt;
use recovery::new_cluster::{fork, lineage};
use replica::{Draft, ProposeError, Replica, Topic};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// An agent that is refused tries again well within this time.
const AHEAD_WARNING_LIFETIME: Duration = Duration::from_secs(120);
const OPEN_ATTEMPTS: u32 = 8;

/// A Hello that has passed the checks. It vouches for its node until it is dropped, and for at most one grace.
pub(super) struct PendingHello {
    pub node: String,
    pub arrived: Instant,
}

pub(super) struct Opened {
    pub epoch: u64,
    pub registration: Registration,
    pub pending: Arc<PendingHello>,
}

impl Hub {
    /// `outbound` only tells whether the agent still waits.
    pub(super) async fn open(
        &self,
        identity: &AgentIdentity,
        hello: &Hello,
        outbound: &mpsc::Sender<ServerMessage>,
    ) -> Result<Opened, SessionEnd> {
        let arrived = Instant::now();
        let view = self.check_hello(identity, hello).await?;
        // A recovered cluster has another id, and its Nodes are those of the backup.
        let registration = if hello.cluster_id == view.cluster.to_string() {
            Registration::decide(self.replica().store(), &view, hello).map_err(unavailable)?
        } else {
            Registration::Ordinary
        };

        // The certificate of simulated nodes is good for any name that is not a real node's. A fork has no real nodes.
        let must_be_simulated = !identity.may_be(&hello.node_name, false) && !fork::is_fork(&view);
        drop(view);
        let expectation = || {
            if !must_be_simulated {
                return Ok(None);
            }
            let (view, deleted) = (self.replica().view(), registration.deleted_node());
            let checked = report::check_simulated(&view, &hello.node_name, deleted);
            checked.map(Some).map_err(SessionEnd::Fenced)
        };
        expectation()?;

        let pending = Arc::new(PendingHello {
            node: hello.node_name.clone(),
            arrived,
        });
        self.vouch_for(&pending);

        // A later opening would give a node that has died meanwhile a further grace.
        let latest = arrived + self.grace().max(OPEN_TIMEOUT);
        let opening = async {
            if outbound.is_closed() {
                return Err(SessionEnd::Closed);
            }
            if Instant::now() >= latest {
                return Err(unavailable("timed out waiting for other agents' writes"));
            }
            let deadline = latest.min(Instant::now() + OPEN_TIMEOUT);
            self.propose_opening(hello, &expectation, deadline).await
        };
        let epoch = self.0.write_slots.run(opening.boxed()).await?;

        Ok(Opened {
            epoch,
            registration,
            pending,
        })
    }

    /// Returns a view that has everything that the agent has seen.
    async fn check_hello(
        &self,
        identity: &AgentIdentity,
        hello: &Hello,
    ) -> Result<View, SessionEnd> {
        if !identity.may_be(&hello.node_name, hello.simulated) {
            return Err(SessionEnd::Fenced(format!(
                "the certificate does not belong to node {:?}",
                hello.node_name
            )));
        }
        let replica = self.replica();
        if let Some(staleness) = replica.staleness() {
            return Err(unavailable(staleness));
        }

        // The revisions of a replaced cluster say nothing about this one.
        let at_least = if replaces_cluster_of(&replica.view(), hello) {
            0
        } else {
            hello.last_revision
        };
        let deadline = Instant::now() + OPEN_TIMEOUT;
        let view = replica.not_older_than(at_least, deadline).await;
        if view.is_err() {
            warn_if_ahead(replica, hello, deadline).await;
        }
        let view = view.map_err(unavailable)?;

        check_cluster(&view, hello).map_err(SessionEnd::Fenced)?;
        Ok(view)
    }

    async fn propose_opening(
        &self,
        hello: &Hello,
        expectation: &(dyn Fn() -> Result<Option<Expectation>, SessionEnd> + Sync),
        deadline: Instant,
    ) -> Result<u64, SessionEnd> {
        let replica = self.replica();
        let mut attempts = 1;
        loop {
            let actor = Actor::Server {
                name: replica.name().into(),
            };
            let draft = Draft {
                intent: Intent::Session,
                expectations: Vec::from_iter(expectation()?),
                command: Command::OpenSession {
                    node: hello.node_name.as_str().into(),
                    server: replica.name().into(),
                },
            };

            let mut request = replica.request(actor, Cause::default());
            match replica.propose(&mut request, draft, deadline).await {
                Ok(opened) => return Ok(opened.revision()),
                // A controller changed the Node after the check.
                Err(ProposeError::Rejected(Rejection::Expectation { current, .. }))
                    if attempts < OPEN_ATTEMPTS =>
                {
                    attempts += 1;
                    let caught_up = replica.not_older_than(current.unwrap_or(0), deadline);
                    caught_up.await.map_err(unavailable)?;
                }
                Err(error) => return Err(unavailable(error)),
            }
        }
    }
}

fn unavailable(cause: impl ToString) -> SessionEnd {
    SessionEnd::Unavailable(cause.to_string())
}

pub(super) fn lineage_of(view: &View) -> Lineage {
    let lineage = lineage::read(view);
    Lineage {
        ancestors: lineage.ancestors.iter().map(ToString::to_string).collect(),
        restored_ms: lineage.restored_ms,
    }
}

/// An agent's word only warns, because any node could otherwise stop the servers.
async fn warn_if_ahead(replica: &Replica, hello: &Hello, deadline: Instant) {
    let Ok(view) = replica.linearizable(deadline).await else {
        return;
    };
    if hello.cluster_id == view.cluster.to_string() && hello.last_revision > view.revision {
        let warning = format!(
            "node {} has seen revision {}, which this cluster has not reached, and so cannot connect. If the servers' disks were rolled back, \
 recover from the archive, or keep this state with 'reckon server --recover-from-disk'",
            hello.node_name, hello.last_revision
        );
        replica
            .notices()
            .raise(Topic::AgentAhead, warning, AHEAD_WARNING_LIFETIME);
    }
}

/// Whether this cluster was restored in the place of the agent's.
fn replaces_cluster_of(view: &View, hello: &Hello) -> bool {
    let theirs = hello.lineage.clone().unwrap_or_default();
    !lineage::read(view).is_drill
        && replaces(
            (&view.cluster.to_string(), &lineage_of(view)),
            (&hello.cluster_id, &theirs),
        )
}

/// Refuses an agent that would refuse this cluster's Welcome, before its Node is registered as ready.
fn check_cluster(view: &View, hello: &Hello) -> Result<(), String> {
    let (ours, theirs) = (view.cluster.to_string(), &hello.cluster_id);
    let may_move = || hello.lineage.is_some() && replaces_cluster_of(view, hello);
    if theirs.is_empty() || has_nodes_of(&ours, theirs) || may_move() {
        return Ok(());
    }
    Err(format!(
        "this is cluster {ours}, the agent belongs to {theirs}"
    ))
}
