//! `/reckon/v1/holds`: named holds, each of which keeps history from a revision on from being pruned.
//!
//! GET lists them. POST `{"name", "at"}` sets one, and reports resources whose history starts later. DELETE `…/NAME` releases one.

use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, propose_error, unavailable};
use eventstore::{Command, Intent, Rejection, View};
use protocol::{Hold, HoldList, HoldRequest, NewHold, ReleasedHold};
use replica::{Draft, ProposeError};
use serde_json::Value;
use types::error::StatusError;

/// A name is said in commands and messages.
const NAME_CHARS_MAX: usize = 253;

pub async fn serve(call: &RequestContext, name: Option<&str>) -> Result<Reply, StatusError> {
    match (call.info.verb, name) {
        ("get", None) => list(call).await,
        ("create", None) => hold(call).await,
        ("delete", Some(name)) => release(call, name).await,
        _ => Err(StatusError::method_not_allowed()),
    }
}

async fn latest(call: &RequestContext) -> Result<View, StatusError> {
    let view = call.replica().linearizable(call.deadline).await;
    view.map_err(|error| unavailable(&error))
}

async fn list(call: &RequestContext) -> Result<Reply, StatusError> {
    let view = latest(call).await?;
    let items = view
        .retention
        .holds()
        .map(|(name, revision)| Hold {
            name: name.to_string(),
            revision,
        })
        .collect();
    Ok(Reply::json(
        200,
        &HoldList {
            items,
            horizon: view.retention.horizon(),
        },
    ))
}

async fn hold(call: &RequestContext) -> Result<Reply, StatusError> {
    let asked: HoldRequest = serde_json::from_slice(&call.body).map_err(|error| {
        StatusError::bad_request(format!(
            "the request body must be {{\"name\": …, \"at\": …}}: {error}"
        ))
    })?;
    let plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    if asked.name.is_empty() || asked.name.len() > NAME_CHARS_MAX || !asked.name.chars().all(plain)
    {
        return Err(StatusError::bad_request(
            "a hold's name must consist of 1 to 253 letters, digits, '-', '.' or '_'",
        ));
    }
    let revision = match asked.at.as_deref() {
        Some("oldest") => latest(call).await?.retention.horizon(),
        Some("now") => latest(call).await?.revision,
        Some(at) => {
            let moment = Moment::named(call.replica(), at, call.deadline).await?;
            // A revision inside an event is read as of that event's end, and is to be kept itself: an object's version may lie before it.
            at.parse().unwrap_or(moment.revision())
        }
        None => return Err(missing_start(&latest(call).await?, &asked.name)),
    };
    let command = Command::Hold {
        name: asked.name.as_str().into(),
        revision,
    };
    propose(call, Intent::Hold, command).await?;
    // Of some resources less is kept than of the rest, and no hold brings back what has gone.
    let view = call.replica().view();
    let horizons = view.retention.resources();
    let later = horizons
        .filter(|(_, horizon)| *horizon > revision)
        .map(|(resource, horizon)| (resource.to_string(), horizon))
        .collect();
    Ok(Reply::json(
        201,
        &NewHold {
            name: asked.name,
            revision,
            horizons: later,
        },
    ))
}

/// There is no default: a hold from now on would keep nothing of what has happened, and one from the start can fill the disks.
fn missing_start(view: &View, name: &str) -> StatusError {
    let mut holds = view.retention.holds();
    match holds.find(|(held, _)| held.as_str() == name) {
        None => StatusError::bad_request(
            "a new hold needs \"at\" (--at): oldest for all retained history, now, a revision or a time",
        ),
        Some((_, revision)) => {
            let why = format!(
                "hold {name} already exists at revision {revision}; move it with --at, or remove it with --release"
            );
            StatusError::new(409, "Conflict", why, Value::Null)
        }
    }
}

async fn release(call: &RequestContext, name: &str) -> Result<Reply, StatusError> {
    propose(
        call,
        Intent::Release,
        Command::Release { name: name.into() },
    )
    .await?;
    Ok(Reply::json(
        200,
        &ReleasedHold {
            name: name.to_owned(),
        },
    ))
}

async fn propose(
    call: &RequestContext,
    intent: Intent,
    command: Command,
) -> Result<(), StatusError> {
    let mut request = call.request();
    let draft = Draft {
        intent,
        expectations: Vec::new(),
        command,
    };
    let proposed = call
        .replica()
        .propose(&mut request, draft, call.deadline)
        .await;
    call.put_request(request);
    match proposed {
        Ok(_) => Ok(()),
        // Its own words say what to do instead.
        Err(ProposeError::Rejected(Rejection::NotNow(why))) => {
            Err(StatusError::new(409, "Conflict", why, Value::Null))
        }
        Err(error) => Err(propose_error(error)),
    }
}
