//! Reads the last lines of a failed container's log.

use apiserver::filters::authorization::authorize_confirmed;
use apiserver::handlers::log;
use apiserver::node_streams::LogsRequest;
use apiserver::registry::mirror::Origin;
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use diagnosis::Run;
use futures::StreamExt;
use protocol::ContainerRun;
use std::time::Duration;
use types::access::Access;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Empty without a run. An error says why it cannot be read.
pub(super) async fn of(
    call: &RequestContext,
    run: Option<Run>,
    moment: &Moment,
) -> Result<Vec<String>, String> {
    let Some(run) = run else {
        return Ok(Vec::new());
    };
    if Origin::of(&call.replica().view()).is_some() {
        return Err(
            "a mirror has none; 'reckon why --source-kubeconfig FILE' reads it from the source"
                .to_owned(),
        );
    }
    let read = tokio::time::timeout(TIMEOUT, tail(call, run, moment.is_past())).await;
    read.unwrap_or_else(|_| Err("the node did not answer in time".to_owned()))
}

async fn tail(call: &RequestContext, run: Run, is_past: bool) -> Result<Vec<String>, String> {
    let access = Access::to(
        "get",
        "",
        "pods/log",
        &run.pod.key.namespace,
        &run.pod.key.name,
    );
    authorize_confirmed(&call.api, &call.user, &access)
        .await
        .map_err(|_| "you may not get pods/log")?;
    // The container may have restarted since its status was stored. An agent can be asked for the exact run, and a kubelet cannot.
    let request = LogsRequest {
        container: run.container,
        previous: run.is_previous,
        tail_lines: Some(ContainerRun::TAIL_LINES),
        limit_bytes: Some(ContainerRun::TAIL_BYTES as i64),
        ..LogsRequest::default()
    };
    let opened = match log::of_pod(call, &run.pod, request.clone(), true, None)
        .await
        .map_err(|error| error.message)
    {
        Err(_) if !is_past => log::of_pod(call, &run.pod, request, false, None)
            .await
            .map_err(|error| error.message),
        opened => opened,
    };
    let (mut bytes, Some(mut pieces)) = (Vec::new(), opened?) else {
        return Ok(Vec::new());
    };
    while bytes.len() < ContainerRun::TAIL_BYTES
        && let Some(piece) = pieces.next().await
    {
        bytes.extend(piece.map_err(|error| error.message)?);
    }
    Ok(ContainerRun::distinct_lines(&String::from_utf8_lossy(
        &bytes,
    )))
}
