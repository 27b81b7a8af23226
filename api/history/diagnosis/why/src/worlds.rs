//! Lends the controller loop's world to `why` and `plan`, which would otherwise decode every object for each request.

use eventstore::View;
use eventstore_disk::Store;
use reconcilers::{World, all_indexes};
use seams::blocking;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

const MAX_WAITING: usize = 8;
/// The loop answers between two rounds.
const WAIT: Duration = Duration::from_secs(1);
/// A world that is further behind is built anew.
const MAX_FOLDED_EVENTS: usize = 4_096;

#[derive(Clone)]
pub struct Worlds {
    lender: mpsc::Sender<oneshot::Sender<World>>,
    pub(crate) new_sandbox: NewSandbox,
}

/// Makes a sandbox that runs until a deadline. It needs the controller loop's admission, which is above this package.
pub type NewSandbox = fn(
    &apiserver::registry::Registry,
    View,
    World,
    tokio::time::Instant,
) -> Box<dyn diagnosis::Sandbox>;

impl Worlds {
    /// The receiver is for the controller loop.
    pub fn channel(new_sandbox: NewSandbox) -> (Self, mpsc::Receiver<oneshot::Sender<World>>) {
        let (sender, receiver) = mpsc::channel(MAX_WAITING);
        (
            Self {
                lender: sender,
                new_sandbox,
            },
            receiver,
        )
    }

    /// This server's present state, and its world.
    pub async fn current(&self, store: &Store) -> (View, World) {
        let (sender, receiver) = oneshot::channel();
        drop(self.lender.try_send(sender));
        let lent = timeout(WAIT, receiver).await.ok().and_then(Result::ok);
        let view = store.view();
        let catch_up = |mut world: World| {
            if world.revision < view.revision {
                for event in store
                    .events(world.revision + 1..=view.revision, MAX_FOLDED_EVENTS)
                    .ok()?
                {
                    world.fold(&event);
                }
            }
            (world.revision == view.revision).then_some(world)
        };
        let world = blocking(|| {
            lent.and_then(catch_up)
                .unwrap_or_else(|| World::from_view(&view, &all_indexes()))
        });
        (view, world)
    }
}
