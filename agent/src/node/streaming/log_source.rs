//! Chooses the attempt whose log `pods/log` serves. As with the kubelet, the container's status decides: `previous` is its `lastState`.

use serde_json::Value;
use types::json::items;

use crate::proto::Logs;
use crate::runtime::observed::Observed;

const STATUS_LISTS: [&str; 3] = [
    "containerStatuses",
    "initContainerStatuses",
    "ephemeralContainerStatuses",
];

/// The error is the message for the client.
pub(super) fn attempt(
    pod_status: &Value,
    observed: &Observed,
    asked: &Logs,
) -> Result<u32, String> {
    let subject = format!("container {:?} in pod {:?}", asked.container, asked.pod);
    let mut statuses = STATUS_LISTS
        .into_iter()
        .flat_map(|list| items(&pod_status[list]));
    let status = statuses.find(|one| one["name"] == asked.container);
    let status = status.ok_or_else(|| format!("{subject} is not available"))?;
    let last = status["lastState"]["terminated"]["containerID"].as_str();
    let id = match status["state"]["waiting"]["reason"].as_str() {
        _ if asked.previous => {
            last.ok_or_else(|| format!("previous terminated {subject} not found"))
        }
        None => status["containerID"]
            .as_str()
            .ok_or_else(|| format!("{subject} is terminated")),
        Some(reason) => last.ok_or_else(|| {
            let cause = match reason {
                "ErrImagePull" => "image can't be pulled",
                "ImagePullBackOff" => "trying and failing to pull image",
                _ => reason,
            };
            format!("{subject} is waiting to start: {cause}")
        }),
    }?;
    let bare_id = id.split_once("://").map_or(id, |(_, bare)| bare);
    let container = observed.containers.iter().find(|one| one.id == bare_id);
    container
        .map(|one| one.attempt)
        .ok_or_else(|| format!("unable to retrieve container logs for {id}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pods::plan::tests::observed;
    use serde_json::json;

    #[test]
    fn the_status_chooses_the_attempt() {
        let shown = observed(&Default::default(), "c/0@s0=x1 c/1@s0=x1");
        let status = |state: Value, last: Option<&str>| {
            let last = json!({"terminated": {"containerID": last}});
            json!({"name": "c", "containerID": "r://c/1", "state": state, "lastState": last})
        };
        let running = || json!({"running": {}});
        let waiting = |reason: &str| json!({"waiting": {"reason": reason}});
        for (status, previous, expected) in [
            (status(running(), Some("r://c/0")), false, Ok(1)),
            (status(running(), Some("r://c/0")), true, Ok(0)),
            (
                status(waiting("CrashLoopBackOff"), Some("r://c/1")),
                false,
                Ok(1),
            ),
            (
                status(waiting("CrashLoopBackOff"), Some("r://c/1")),
                true,
                Ok(1),
            ),
            (
                status(running(), None),
                true,
                Err(r#"previous terminated container "c" in pod "p" not found"#),
            ),
            (
                status(running(), Some("r://gone")),
                true,
                Err("unable to retrieve container logs for r://gone"),
            ),
            (
                status(waiting("ErrImagePull"), None),
                false,
                Err(r#"container "c" in pod "p" is waiting to start: image can't be pulled"#),
            ),
            (
                json!({"name": "other"}),
                false,
                Err(r#"container "c" in pod "p" is not available"#),
            ),
        ] {
            let asked = Logs {
                pod: "p".into(),
                container: "c".into(),
                previous,
                ..Logs::default()
            };
            let found = attempt(
                &json!({"ephemeralContainerStatuses": [status]}),
                &shown,
                &asked,
            );
            assert_eq!(found, expected.map_err(str::to_owned), "{status}");
        }
    }
}
