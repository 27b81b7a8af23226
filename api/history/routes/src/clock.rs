//! `POST /reckon/v1/clock`: steps calendar time to the wall clocks of a majority of the voters.

use apiserver::request::RequestContext;
use apiserver::response::{Reply, propose_error, unavailable};
use eventstore::{Calendar, Command, Intent, Rejection};
use protocol::{ClockCorrection, ClockRequest};
use replica::{Draft, ProposeError};
use serde_json::Value;
use types::error::StatusError;

pub(crate) async fn serve(call: &RequestContext) -> Result<Reply, StatusError> {
    if call.info.verb != "create" {
        return Err(StatusError::method_not_allowed());
    }
    let asked: ClockRequest = serde_json::from_slice(&call.body).map_err(|error| {
        StatusError::bad_request(format!(
            "the request body must be {{}} or {{\"dryRun\": true}}: {error}"
        ))
    })?;
    let replica = call.replica();
    let view = replica.linearizable(call.deadline).await;
    let view = view.map_err(|error| unavailable(&error))?;
    let walls = replica.majority_offset(call.deadline).await;
    let walls = walls.map_err(|error| unavailable(&error))?;
    let before_ms = view.settings.calendar.offset_ms();
    let offset_ms = before_ms.max(walls.at_least_ms).min(walls.at_most_ms);
    let step_ms = Some(offset_ms - before_ms).filter(|ms| ms.abs() >= Calendar::MIN_STEP_MS);
    let from = replica.clock().plus_ms(before_ms);
    let revision = if step_ms.is_some() && !asked.dry_run {
        Some(step(call, offset_ms).await?)
    } else {
        None
    };
    let step_ms = step_ms.unwrap_or(0);
    let correction = ClockCorrection {
        from: from.milli(),
        to: from.plus_ms(step_ms).milli(),
        step_ms,
        revision,
    };
    Ok(Reply::json(200, &correction))
}

async fn step(call: &RequestContext, offset_ms: i64) -> Result<u64, StatusError> {
    let draft = Draft {
        intent: Intent::StepClock,
        expectations: Vec::new(),
        command: Command::StepClock { offset_ms },
    };
    let mut request = call.request();
    let proposing = call.replica().propose(&mut request, draft, call.deadline);
    let proposed = proposing.await;
    call.put_request(request);
    match proposed {
        Ok(event) => Ok(event.revision()),
        Err(ProposeError::Rejected(Rejection::NotNow(why))) => Err(conflict(why)),
        Err(error) => Err(propose_error(error)),
    }
}

fn conflict(why: String) -> StatusError {
    StatusError::new(409, "Conflict", why, Value::Null)
}
