//! The writes of a server's own tasks and routes: objects in the server's name, and hidden objects.

use crate::registry::{Planner, Registry, WriteError, Writer};
use crate::response::{propose_error, unavailable};
use admission::write::Origin;
use eventstore::{Actor, Cause, View};
use replica::membership::stored;
use replica::{Draft, Replica, Request};
use std::time::Duration;
use tokio::time::Instant;
use types::error::StatusError;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Writes objects in this server's own name.
pub async fn objects(registry: &Registry, planner: &mut Planner<'_>) -> Result<(), WriteError> {
    let writer = Writer {
        origin: Origin::Server,
        requester: None,
        request: &mut request(registry.replica()),
        deadline: Instant::now() + TIMEOUT,
        dry_run: false,
    };
    registry.write(writer, planner).await.map(drop)
}

/// A request whose actor is this server.
pub fn request(replica: &Replica) -> Request {
    let actor = Actor::Server {
        name: replica.name().into(),
    };
    replica.request(actor, Cause::default())
}

/// Proposes what `plan` makes of a linearizable view, and plans again after a conflict. `None` writes nothing.
pub async fn hidden(
    replica: &Replica,
    request: &mut Request,
    deadline: Instant,
    plan: impl FnMut(&View) -> Result<Option<Draft>, StatusError>,
) -> Result<(), StatusError> {
    let written = stored::write(replica, request, deadline, plan).await;
    written.map(drop).map_err(|error| match error {
        stored::WriteError::Plan(error) => error,
        stored::WriteError::Read(error) => unavailable(&error),
        stored::WriteError::Propose(error) => propose_error(error),
        stored::WriteError::Contended => StatusError::too_many_requests(error.to_string(), 1),
    })
}
