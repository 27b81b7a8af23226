//! `/livez`, `/readyz`, `/healthz` and `/metrics/slis`.
//!
//! A server is live if it answers and its log is sound. It is ready if a majority also confirms its leader, and the further checks pass.
//! `/healthz` is readiness too, because load balancers ask it.

use crate::request::RequestContext;
use crate::response::Reply;
use crate::state::ApiState;
use std::time::Duration;
use tokio::time::Instant;

/// Shorter than the usual time-out of a probe.
const READY_WAIT: Duration = Duration::from_secs(2);
const ENDPOINTS: [&str; 3] = ["healthz", "livez", "readyz"];

/// Runs only when it is asked for by name, because a server without controllers must still get requests.
const CONTROLLERS: &str = "controllers";

/// A check's name, and why it fails.
type Outcome = (&'static str, Option<String>);

fn names(api: &ApiState, endpoint: &str) -> Vec<&'static str> {
    let mut names = vec!["ping", "log"];
    if endpoint != "livez" {
        names.extend(["leader", "format-level", "secrets-key"]);
        names.extend(api.readiness.iter().map(|check| check.name));
    }
    names
}

pub(super) fn paths(api: &ApiState) -> impl Iterator<Item = String> {
    ENDPOINTS.into_iter().flat_map(|endpoint| {
        let checks = names(api, endpoint)
            .into_iter()
            .map(move |name| format!("/{endpoint}/{name}"));
        checks.chain([format!("/{endpoint}")])
    })
}

async fn run(api: &ApiState, names: Vec<&'static str>, deadline: Instant) -> Vec<Outcome> {
    let (replica, mut outcomes) = (api.replica(), Vec::new());
    for name in names {
        let fault = match name {
            "log" => replica.node().status().failed,
            "leader" => replica
                .linearizable(deadline.min(Instant::now() + READY_WAIT))
                .await
                .err()
                .map(|error| error.to_string()),
            CONTROLLERS => replica.controllers().fault().map(|fault| {
                replica::controllers::Fault {
                    object: None,
                    ..fault
                }
                .describe(replica.name())
            }),
            // Before the first event there is no level, and other checks fail.
            "format-level" => replica.below_floor().filter(|_| replica.view().level > 0),
            "secrets-key" => api.registry().secrets().fault(&replica.view()),
            _ => api
                .readiness
                .iter()
                .find(|check| check.name == name)
                .and_then(|check| (check.fault)(replica)),
        };
        outcomes.push((name, fault));
    }
    outcomes
}

pub(crate) async fn is_live(api: &ApiState) -> bool {
    run(api, names(api, "livez"), Instant::now())
        .await
        .iter()
        .all(|(_, fault)| fault.is_none())
}

pub(crate) async fn readiness(api: &ApiState) -> Vec<Outcome> {
    run(api, names(api, "readyz"), Instant::now() + READY_WAIT).await
}

/// None if there is no such check.
pub(super) async fn serve(call: &RequestContext, endpoint: &str, check: &[&str]) -> Option<Reply> {
    let mut all = names(&call.api, endpoint);
    all.extend((endpoint == "healthz" && check == [CONTROLLERS]).then_some(CONTROLLERS));
    let excluded = Vec::from_iter(call.query.all("exclude"));
    // Only what is asked for is run: `healthz/ping` must not wait for a leader.
    let wanted = all.iter().copied().filter(|name| {
        if check.is_empty() {
            !excluded.contains(name)
        } else {
            check == [*name]
        }
    });
    let outcomes = run(&call.api, wanted.collect(), call.deadline).await;
    for (name, fault) in &outcomes {
        call.api
            .metrics()
            .checks
            .record(endpoint, name, fault.is_none());
    }
    if !check.is_empty() {
        return Some(match &outcomes.first()?.1 {
            None => Reply::text(200, "ok"),
            Some(fault) => Reply::text(500, format!("internal server error: {fault}\n")),
        });
    }
    let failed = outcomes.iter().any(|(_, fault)| fault.is_some());
    if !failed && call.query.get("verbose").is_none() {
        return Some(Reply::text(200, "ok"));
    }
    let lines = all
        .iter()
        .map(|name| match outcomes.iter().find(|(run, _)| run == name) {
            None => format!("[+]{name} excluded: ok\n"),
            Some((_, None)) => format!("[+]{name} ok\n"),
            Some((_, Some(fault))) => format!("[-]{name} failed: {fault}\n"),
        });
    let (code, verdict) = if failed {
        (500, "failed")
    } else {
        (200, "passed")
    };
    Some(Reply::text(
        code,
        format!("{}{endpoint} check {verdict}\n", String::from_iter(lines)),
    ))
}

/// Runs the checks, because no kubelet probes a server.
pub(super) async fn indicators(call: &RequestContext) -> Reply {
    let checks = &call.api.metrics().checks;
    for (name, fault) in readiness(&call.api).await {
        for endpoint in ENDPOINTS
            .iter()
            .filter(|endpoint| names(&call.api, endpoint).contains(&name))
        {
            checks.record(endpoint, name, fault.is_none());
        }
    }
    Reply::new(200, crate::metrics::CONTENT_TYPE, checks.print())
}
