//! `GET /reckon/v1/backup/base`, `/backup/events`, `/backup/keys` and `/backup/recovery`: the files that `reckon backup create` downloads and writes to an archive.

use super::{SEGMENT_BYTES, keyring};
use crate::recovery_key::Keeper;
use apiserver::filters::authorization::authorize;
use apiserver::filters::own_routes::{ALL_HISTORY, SECRET_HISTORY, own};
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error, unavailable};
use eventstore_disk::backup::Continue;
use protocol::{NoEvents, NoFile};
use replica::pins;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use types::error::StatusError;

const FILE: &str = "application/octet-stream";
/// How long a request waits for the keyring to follow a shred or a rotation.
const KEYRING_WAIT: Duration = Duration::from_secs(3);
const KEYRING_POLL: Duration = Duration::from_millis(100);

/// JSON says that there is nothing: no base is needed, no event is there yet.
pub async fn serve(
    call: &RequestContext,
    what: &str,
    keeper: Option<&Keeper>,
) -> Result<Reply, StatusError> {
    // A backup holds every object, with the values of Secrets.
    for resource in [ALL_HISTORY, SECRET_HISTORY] {
        authorize(&call.api, &call.user, &own("get", resource, "")).await?;
    }
    if matches!(what, "base" | "events") {
        let all = eventstore::Key::new(apiserver::secrets::SECRETS, "", "");
        call.registry()
            .access_log()
            .read(&call.sender(), [&all], "backup, as stored");
    }
    // All that was acknowledged before it was asked for is in the backup.
    call.replica()
        .linearizable(call.deadline)
        .await
        .map_err(|error| unavailable(&error))?;
    if let Some(format @ ..2) = call.query.integer("format")? {
        return Err(StatusError::bad_request(format!(
            "backup format {format} is no longer written; ask for format 2"
        )));
    }
    match what {
        "base" => {
            let from: Option<Continue> = match call.query.text("continue") {
                "" => None,
                text => Some(serde_json::from_str(text).map_err(|error| {
                    StatusError::bad_request(format!("invalid continue token: {error}"))
                })?),
            };
            Ok(
                match pins::base_page(call.replica(), from)
                    .await
                    .map_err(past_error)?
                {
                    None => Reply::json(200, &NoFile { needed: false }),
                    Some((_, page)) => Reply::new(200, FILE, page),
                },
            )
        }
        "events" => {
            let after = after(call)?;
            let segment = pins::segment_after(call.replica(), after, SEGMENT_BYTES).await;
            Ok(match segment.map_err(past_error)? {
                None => Reply::json(200, &NoEvents { after, events: 0 }),
                Some((_, file)) => Reply::new(200, FILE, file),
            })
        }
        "keys" => {
            let (after, until) = (after(call)?, Instant::now() + KEYRING_WAIT);
            loop {
                match keyring::of_server(call.replica(), after) {
                    Ok(Some(file)) => return Ok(Reply::new(200, FILE, file)),
                    Ok(None) => return Ok(Reply::json(200, &NoFile { needed: false })),
                    Err(_) if Instant::now() < until => sleep(KEYRING_POLL).await,
                    Err(why) => return Err(StatusError::service_unavailable(why)),
                }
            }
        }
        "recovery" => {
            let keeper = keeper.ok_or_else(StatusError::no_such_path)?;
            Ok(match keeper.bundles_after(after(call)?).await {
                Some(set) => Reply::new(200, FILE, eventstore::encode(&set)),
                None => Reply::json(200, &NoFile { needed: false }),
            })
        }
        _ => Err(StatusError::no_such_path()),
    }
}

fn after(call: &RequestContext) -> Result<u64, StatusError> {
    match call.query.text("after") {
        "" => Ok(0),
        after => after.parse().map_err(|_| {
            StatusError::bad_request(format!("after must be a revision, not {after:?}"))
        }),
    }
}
