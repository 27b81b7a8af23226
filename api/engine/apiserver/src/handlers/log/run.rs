//! Names the run of a container that was current, or previous, in a past version of its pod.

use crate::node_streams::LogsRequest;
use serde_json::Value;
use types::error::StatusError;
use types::json::{items, text};

/// A static pod runs under its own uid, and not its mirror's. That uid has no hyphen, so the annotation can name no pod of the API.
pub(super) fn uid_on_node(pod: &Value) -> &str {
    let metadata = &pod["metadata"];
    metadata["annotations"]["kubernetes.io/config.mirror"]
        .as_str()
        .filter(|uid| !uid.contains('-'))
        .unwrap_or(text(&metadata["uid"]))
}

pub(super) fn attempt(pod: &Value, asked: &LogsRequest) -> Result<u32, StatusError> {
    let lists = [
        "containerStatuses",
        "initContainerStatuses",
        "ephemeralContainerStatuses",
    ];
    let mut statuses = lists.iter().flat_map(|list| items(&pod["status"][list]));
    let status = statuses
        .find(|status| status["name"] == asked.container)
        .unwrap_or(&Value::Null);
    let (latest, last) = (
        status["restartCount"].as_u64().unwrap_or(0) as u32,
        &status["lastState"]["terminated"],
    );
    if !asked.previous {
        Ok(latest)
    } else if last.is_null() {
        Err(StatusError::bad_request(format!(
            "previous terminated container {:?} in pod {:?} not found",
            asked.container, asked.pod
        )))
    } else if last["containerID"] == status["containerID"] {
        // During a back-off, the latest run is the previous one.
        Ok(latest)
    } else {
        Ok(latest.saturating_sub(1))
    }
}
