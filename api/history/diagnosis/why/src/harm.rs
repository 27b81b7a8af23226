//! Tries the result of an undo or a restore in a sandbox.

use std::time::Duration;

use apiserver::request::RequestContext;
use audit::viewer::Viewer;
use diagnosis::{Reader, Scene};
use past::trial::{Findings, Trial, Untried};
use seams::blocking;
use tokio::time::Instant;

use crate::{Records, Worlds, state};

/// The repair waits for it.
const TIME_LIMIT: Duration = Duration::from_secs(8);

pub async fn find(
    call: &RequestContext,
    viewer: &Viewer,
    worlds: &Worlds,
    trial: &Trial,
) -> Result<Findings, Untried> {
    if call.replica().controllers().fault().is_some() {
        return Err(Untried::Controllers);
    }
    let _turn = state::turn(call).await.map_err(|_| Untried::Busy)?;
    let (view, world) = worlds.current(call.replica().store()).await;
    let deadline = Instant::now() + TIME_LIMIT;
    loop {
        let found = blocking(|| {
            let records = Records::new(call, viewer, None, deadline);
            let scene = Scene {
                reader: &Reader::new(&records),
                at: view.revision,
                time: call.replica().now(),
                view: Some(&view),
            };
            let sandbox =
                (worlds.new_sandbox)(call.registry(), view.clone(), world.clone(), deadline);
            diagnosis::harm::of(scene, &*sandbox, trial)
        });
        if !viewer.confirm().await {
            return found.ok_or(Untried::Bound);
        }
    }
}
