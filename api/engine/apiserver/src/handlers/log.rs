//! `GET …/pods/<name>/log`: a container's log, streamed from the agent of its node, wherever its session is held.

mod run;
pub(crate) mod websocket;

use super::read;
use crate::node_streams::{LogStream, LogsRequest};
use crate::registry::read_at::Moment;
use crate::request::{RequestContext, Target};
use crate::response::Reply;
use bytes::Bytes;
use futures::TryStreamExt;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use serde_json::Value;
use types::error::{FieldError, StatusError};

/// An error of an agent or the hub, as a `Status`.
pub(crate) fn refusal(code: u16, message: String) -> StatusError {
    let reason = match code {
        400 => "BadRequest",
        403 => "Forbidden",
        404 => "NotFound",
        429 => "TooManyRequests",
        501 => "NotImplemented",
        503 => "ServiceUnavailable",
        504 => "Timeout",
        _ => "InternalError",
    };
    StatusError::new(code, reason, message, Value::Null)
}

pub(crate) async fn serve(
    call: &RequestContext,
    target: &Target,
    moment: Option<Moment>,
) -> Result<Reply, StatusError> {
    let Some(pieces) = open(call, target, moment).await? else {
        return Ok(Reply::new(200, "text/plain", Bytes::new()));
    };
    let frames = pieces.map_ok(Frame::data).map_err(std::io::Error::other);
    Ok(Reply::stream(
        "text/plain",
        StreamBody::new(frames).boxed_unsync(),
    ))
}

/// `None` for a pod that has no node yet: its log is empty.
async fn open(
    call: &RequestContext,
    target: &Target,
    moment: Option<Moment>,
) -> Result<Option<LogStream>, StatusError> {
    let (request, is_past) = (options(call)?, moment.as_ref().is_some_and(Moment::is_past));
    let restart = call
        .query
        .integer("restart")?
        .map(u32::try_from)
        .transpose();
    let restart = restart.map_err(|_| {
        StatusError::bad_request("restart must be 0 or a container's restart count")
    })?;
    let pod = read::find(call, target, moment).await?;
    let request = LogsRequest {
        container: call.query.text("container").to_owned(),
        ..request
    };
    of_pod(call, &pod, request, is_past, restart).await
}

/// Completes `request` from a version of the pod. The caller has checked the right to `pods/log`.
pub async fn of_pod(
    call: &RequestContext,
    pod: &eventstore::Object,
    request: LogsRequest,
    is_past: bool,
    restart: Option<u32>,
) -> Result<Option<LogStream>, StatusError> {
    let value = pod.to_value();
    let node = value["spec"]["nodeName"]
        .as_str()
        .unwrap_or_default()
        .to_owned();
    let container = container(&value, &pod.key.name, &request.container)?;
    if node.is_empty() {
        return Ok(None);
    }
    let mut request = LogsRequest {
        node,
        namespace: pod.key.namespace.to_string(),
        pod: pod.key.name.to_string(),
        uid: pod.uid().to_string(),
        holder: call.user.share_holder().to_owned(),
        container,
        ..request
    };
    if is_past || restart.is_some() {
        let attempt = restart.map_or_else(|| run::attempt(&value, &request), Ok)?;
        request.run = Some((run::uid_on_node(&value).to_owned(), attempt));
        request.uid.clear();
    }
    drop(value);
    let pieces = call.api.node_streams().logs(request).await;
    pieces
        .map(Some)
        .map_err(|error| refusal(error.code, error.message))
}

/// The query's part of it.
fn options(call: &RequestContext) -> Result<LogsRequest, StatusError> {
    let (query, positive) = (
        &call.query,
        |name: &str, low: i64| -> Result<Option<i64>, StatusError> {
            let value = call.query.integer(name)?;
            match value.filter(|value| *value < low) {
                Some(wrong) => {
                    let detail = if low == 0 {
                        "must be greater than or equal to 0"
                    } else {
                        "must be greater than 0"
                    };
                    Err(StatusError::invalid(
                        "",
                        "PodLogOptions",
                        "",
                        &[FieldError::invalid(name, wrong, detail)],
                    ))
                }
                None => Ok(value),
            }
        },
    );
    let since_time = query
        .get("sinceTime")
        .filter(|time| !time.is_empty())
        .map(str::to_owned);
    let since_seconds = positive("sinceSeconds", 1)?;
    if since_time.is_some() && since_seconds.is_some() {
        let error = FieldError::forbidden(
            "",
            "at most one of `sinceTime` or `sinceSeconds` may be specified",
        );
        return Err(StatusError::invalid("", "PodLogOptions", "", &[error]));
    }
    if let Some(time) = &since_time
        && eventstore::Time::parse(time).is_none()
    {
        return Err(StatusError::bad_request(format!(
            "parsing time {time:?} as RFC 3339 failed"
        )));
    }
    Ok(LogsRequest {
        follow: query.flag("follow"),
        previous: query.flag("previous"),
        tail_lines: positive("tailLines", 0)?,
        since_seconds,
        since_time,
        timestamps: query.flag("timestamps"),
        limit_bytes: positive("limitBytes", 1)?,
        ..LogsRequest::default()
    })
}

/// The container meant: the one named, or the only one.
pub(crate) fn container(pod: &Value, pod_name: &str, named: &str) -> Result<String, StatusError> {
    let names = |list: &str| -> Vec<String> {
        let containers = pod["spec"][list].as_array().into_iter().flatten();
        containers
            .filter_map(|container| container["name"].as_str())
            .map(str::to_owned)
            .collect()
    };
    let (main, init) = (names("containers"), names("initContainers"));
    let ephemeral = names("ephemeralContainers");
    if !named.is_empty() {
        return if main
            .iter()
            .chain(&init)
            .chain(&ephemeral)
            .any(|name| name == named)
        {
            Ok(named.to_owned())
        } else {
            Err(StatusError::bad_request(format!(
                "container {named} is not valid for pod {pod_name}"
            )))
        };
    }
    match main.as_slice() {
        [only] => Ok(only.clone()),
        [] => Err(StatusError::bad_request(format!(
            "a container name must be specified for pod {pod_name}"
        ))),
        several => {
            let mut text = format!(
                "a container name must be specified for pod {pod_name}, choose one of: [{}]",
                several.join(" ")
            );
            if !init.is_empty() {
                text.push_str(&format!(
                    " or one of the init containers: [{}]",
                    init.join(" ")
                ));
            }
            Err(StatusError::bad_request(text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_container_is_named_or_the_only_one() {
        let pod = |names: &[&str]| json!({"spec": {"initContainers": [{"name": "i"}], "ephemeralContainers": [{"name": "e"}], "containers": names.iter().map(|name| json!({"name": name})).collect::<Vec<_>>()}});
        let rows = [
            (vec!["a"], "", Ok("a")),
            (vec!["a", "b"], "b", Ok("b")),
            (vec!["a"], "i", Ok("i")),
            (vec!["a"], "e", Ok("e")),
            (
                vec!["a", "b"],
                "",
                Err(
                    "a container name must be specified for pod p, choose one of: [a b] or one of the init containers: [i]",
                ),
            ),
            (vec!["a"], "x", Err("container x is not valid for pod p")),
        ];
        for (names, named, expected) in rows {
            let found = container(&pod(&names), "p", named).map_err(|error| error.message);
            assert_eq!(
                found,
                expected.map(str::to_owned).map_err(str::to_owned),
                "{names:?} {named}"
            );
        }
    }
}
