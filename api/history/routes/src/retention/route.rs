//! `/reckon/v1/retention`: GET shows the policy. POST changes it, or with `dryRun` only says what the change would free.

use super::edit::Edit;
use super::{freed, status};
use apiserver::request::RequestContext;
use apiserver::response::{Reply, propose_error, unavailable};
use eventstore::{Command, Intent, Retain, RetentionPolicy, View};
use protocol::retention_syntax as syntax;
use protocol::{RetentionChange, RetentionReport, RetentionRequest};
use replica::config::HistoryRetention;
use replica::retention::plan::{Limits, plan};
use replica::retention::rules::Rules;
use replica::retention::{meter, peers};
use replica::{Draft, ProposeError, Replica};
use tokio::time::Instant;
use types::error::StatusError;

pub(crate) async fn serve(call: &RequestContext) -> Result<Reply, StatusError> {
    let report = match call.info.verb {
        "get" => {
            let view = latest(call).await?;
            let leader = peers::leader_flags(call.replica()).await;
            report(call.replica(), view.settings.policy.as_ref(), &leader).await
        }
        "create" => set(call).await?,
        _ => return Err(StatusError::method_not_allowed()),
    };
    Ok(Reply::json(200, &report))
}

async fn latest(call: &RequestContext) -> Result<View, StatusError> {
    let view = call.replica().linearizable(call.deadline).await;
    view.map_err(|error| unavailable(&error))
}

async fn set(call: &RequestContext) -> Result<RetentionReport, StatusError> {
    let asked: RetentionRequest = serde_json::from_slice(&call.body)
        .map_err(|error| StatusError::bad_request(format!("invalid request body: {error}")))?;
    let (replica, view) = (call.replica(), latest(call).await?);
    let edit = Edit::of(call, &asked)?;
    let policy = edit.apply(view.settings.policy.as_ref())?;
    let leader = peers::leader_flags(replica).await;
    let mut report = report(replica, Some(&policy), &leader).await;
    // Estimated first, because the leader starts to prune once the policy is recorded.
    let rules = Rules::of(Some(&policy), &leader.1);
    let mut change = effect(replica, &rules, &mut report.warnings).await;
    if !asked.dry_run {
        change.revision = Some(record(call, &edit).await?);
    }
    report.change = Some(change);
    Ok(report)
}

/// Repeats the edit on top of each concurrent change, until the request's deadline.
async fn record(call: &RequestContext, edit: &Edit) -> Result<u64, StatusError> {
    let (replica, mut request) = (call.replica(), call.request());
    loop {
        let present = latest(call).await?.settings.policy.clone();
        let draft = Draft {
            intent: Intent::SetRetention,
            expectations: Vec::new(),
            command: Command::SetRetention {
                policy: edit.apply(present.as_ref())?,
                expected: present.map(Box::new),
            },
        };
        let proposed = replica.propose(&mut request, draft, call.deadline).await;
        call.put_request(request.clone());
        match proposed {
            Err(ProposeError::Rejected(_)) if Instant::now() < call.deadline => {}
            proposed => return Ok(proposed.map_err(propose_error)?.revision()),
        }
    }
}

/// What the leader would prune under these rules. Pins are left out, because they soon expire.
async fn effect(replica: &Replica, rules: &Rules, warnings: &mut Vec<String>) -> RetentionChange {
    let limits = Limits {
        archived: peers::archived(replica).await,
        ..Limits::default()
    };
    let by_size = meter::horizons_for(replica, rules.max_bytes).await;
    let by_size = by_size.inspect_err(|error| {
        warnings.push(format!(
            "failed to find what the size bound prunes: {error}"
        ));
    });
    let plan = plan(replica, rules, &by_size.unwrap_or_default(), limits);
    let blocker = plan.blocker.as_ref().map(status::blocked_by);
    warnings.extend(blocker.map(|why| format!("history stays over its size bound, {why}")));
    let freed = seams::blocking(|| freed::bytes(replica.store(), &plan));
    let freed = freed.inspect_err(|error| {
        warnings.push(format!("failed to estimate the freed space: {error}"));
    });
    let resources = plan.horizons.resources.iter();
    RetentionChange {
        revision: None,
        freed_bytes: freed.ok().map(|bytes| status::on_disk(replica, bytes)),
        horizon: plan.horizons.all.max(replica.store().horizon()),
        horizons: resources
            .map(|(resource, to)| (resource.to_string(), *to))
            .collect(),
    }
}

async fn report(
    replica: &Replica,
    recorded: Option<&RetentionPolicy>,
    (leader, flags): &(String, HistoryRetention),
) -> RetentionReport {
    let policy = recorded.cloned().unwrap_or_default();
    let mut warnings = Vec::from_iter(flags.given().map(|(flag, keep)| {
        let part = match flag {
            "history-retention" => "all history",
            _ => "Events, Leases and renewals",
        };
        format!(
            "{leader} runs with --{flag}={}, which replaces the policy's retention of {part}. Remove the flag from every server for the \
             policy to apply",
            syntax::text(keep)
        )
    }));
    let all = Rules::of(recorded, flags).all.keep;
    let resources = policy.resources.iter();
    let too_long = resources.clone().filter(|(_, own)| outlasts(**own, all));
    warnings.extend(too_long.map(|(resource, _)| {
        let all = syntax::text(all);
        format!("{resource} is kept no longer than all history, whose retention is {all}")
    }));
    warnings.extend(status::small_disk_warning(replica, policy.max_bytes));
    // A policy can be changed even if history cannot be read.
    if let Err(error) = meter::measure(replica).await {
        warnings.push(format!("failed to measure history: {error}"));
    }
    RetentionReport {
        recorded: recorded.is_some(),
        all: syntax::text(policy.all),
        resources: resources
            .map(|(resource, keep)| (resource.to_string(), syntax::text(*keep)))
            .collect(),
        renewals: syntax::text(policy.renewals),
        max_bytes: policy.max_bytes,
        namespace_bytes_per_hour: policy.namespace_bytes_per_hour,
        history: status::size(replica),
        warnings,
        change: None,
    }
}

fn outlasts(own: Retain, all: Retain) -> bool {
    match (own, all) {
        (Retain::AgeS(own), Retain::AgeS(all))
        | (Retain::Revisions(own), Retain::Revisions(all)) => own > all,
        _ => false,
    }
}
