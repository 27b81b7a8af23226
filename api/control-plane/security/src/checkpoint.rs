//! `GET /reckon/v1/checkpoint` signs the present revision and digest. `GET /reckon/v1/chain?after=` lists events as the digest covers them.

use crate::tls::{Identity, IdentityFiles};
use apiserver::Routes;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error, unavailable};
use base64::{Engine, engine::general_purpose::STANDARD};
use eventstore::{Digest, Time};
use futures::future::BoxFuture;
use protocol::{ChainPage, Checkpoint};
use seams::Order;
use types::error::StatusError;

const CHECKPOINT: &str = "/reckon/v1/checkpoint";
const PAGE_BYTES: usize = 2 << 20;

pub struct CheckpointRoutes(pub IdentityFiles);

impl Routes for CheckpointRoutes {
    fn paths(&self) -> &'static [&'static str] {
        &[CHECKPOINT, "/reckon/v1/chain"]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(async move {
            if call.info.verb != "get" {
                return Err(StatusError::method_not_allowed());
            }
            let view = call.replica().linearizable(call.deadline).await;
            let view = view.map_err(|error| unavailable(&error))?;
            if call.info.path != CHECKPOINT {
                return Ok(Reply::json(200, &chain(call, view.revision)?));
            }
            let now = Time::from_ms(call.replica().seams().clock.wall_ms() as i64);
            let signed = sign(&self.0, (view.cluster, view.revision, view.digest), now);
            let signed = signed.map_err(|why| {
                StatusError::internal(&format!("failed to sign a checkpoint: {why}"))
            })?;
            Ok(Reply::json(200, &signed))
        })
    }
}

/// The files are read each time, because they rotate. A checkpoint that would not verify later is not handed out.
pub fn sign(
    files: &IdentityFiles,
    state: (uuid::Uuid, u64, Digest),
    now: Time,
) -> Result<Checkpoint, String> {
    let identity = Identity::read(files).map_err(|error| error.to_string())?;
    let checkpoint = checkpoint::sign(state, now, &identity.cert_pem, &identity.key_pem)?;
    checkpoint::verify(&checkpoint, &identity.ca_pem)?;
    Ok(checkpoint)
}

/// Without `after`, it starts as early as it can.
fn chain(call: &RequestContext, newest: u64) -> Result<ChainPage, StatusError> {
    let store = call.replica().store();
    let after = call.query.integer("after")?.map(i64::unsigned_abs);
    let (after, before) = match (after, store.horizon()) {
        (Some(after @ 1..), _) => (after, Digest::default()),
        (_, 0) => (0, Digest::default()),
        // The digest before the oldest retained event is not retained, so that event only supplies the start.
        (_, horizon) => {
            let oldest = store.recorded_at(horizon).map_err(past_error)?;
            oldest.map_or((newest, Digest::default()), |it| (it.revision(), it.digest))
        }
    };
    let batch = store.scan_events(None, after + 1..=newest, Order::Ascending, PAGE_BYTES);
    let events = batch.map_err(past_error)?.events;
    Ok(ChainPage {
        before: STANDARD.encode(before.0),
        events: events
            .iter()
            .map(|it| STANDARD.encode(&it.encoded))
            .collect(),
    })
}
