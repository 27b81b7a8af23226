//! Asks the operator the questions of a restore's dry run, whether to restart pods, and whether to go on with its deletions and with
//! changes in other namespaces.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use protocol::{ChangeType, RestorePurpose, RestoreRequest, RestoreResult};

use super::stream::Restore;
use crate::commands::event_text::key;
use crate::input::consent::ask;
use crate::output;
use crate::rest::Client;

/// Objects that are created while the question is open would be deleted too, so it is asked again, at most this often.
const MAX_QUESTIONS: usize = 5;

/// True if the restore deletes nothing, or the operator has agreed to each deletion. Pins `request` to the revision that was shown.
pub async fn plan(
    client: &Client,
    request: &mut RestoreRequest,
    home: Option<&str>,
) -> Result<bool> {
    let mut agreed = BTreeSet::new();
    for question in 0.. {
        let plan = answered(client, request).await?;
        if plan.manifests.is_some() {
            break;
        }
        (request.at, request.before) = (plan.at.to_string(), None);
        if question == 0 && !may_leave(&plan, home).await? {
            return Ok(false);
        }
        let mut lines = deleted(&plan);
        lines.retain(|line| !agreed.contains(line));
        if lines.is_empty() {
            break;
        }
        if question == MAX_QUESTIONS {
            bail!(
                "objects that the restore would delete keep being created; stop what creates them, or use --yes"
            );
        }
        let which = match question {
            0 => "these objects",
            _ => "these objects too, which were created in the meantime",
        };
        let action = match request.undo {
            Some(_) => "The undo".to_owned(),
            None => format!("Restoring revision {}", plan.at),
        };
        output::eprint_line(&format!(
            "{action} deletes {which}:\n  {}",
            lines.join("\n  ")
        ));
        if !ask("Continue?").await? {
            return Ok(false);
        }
        agreed.extend(lines);
    }
    Ok(true)
}

/// The first dry run without a question. The answers are added to `request`.
pub async fn answered(
    client: &Client,
    request: &mut RestoreRequest,
) -> Result<protocol::Received<RestoreResult>> {
    let mut asked = BTreeSet::new();
    loop {
        let plan = Restore::new(RestoreRequest {
            dry_run: true,
            ..request.clone()
        })
        .run(client)
        .await?;
        let open = Vec::from_iter(
            plan.questions
                .iter()
                .filter(|it| asked.insert(it.text.clone())),
        );
        if open.is_empty() {
            if plan.restart.is_none() || request.restart || !offer_restart(&plan).await? {
                return Ok(plan);
            }
            request.restart = true;
        }
        if open.iter().any(|it| !it.keys.is_empty()) {
            let lines = super::text::steps_before(&plan);
            lines.iter().for_each(|line| output::eprint_line(line));
        }
        for question in open {
            let notes = super::text::notes("", &question.objects);
            let lines = notes
                .into_iter()
                .chain(super::text::conflict_diff(question));
            lines.for_each(|line| output::eprint_line(&format!("  {line}")));
            if ask(&output::escape(&question.text)).await? {
                request.revert_users.extend(question.user.clone());
                request.revert.extend(question.object.clone());
                request.revert.extend(question.keys.clone());
            } else {
                request.keep_users.extend(question.user.clone());
                request
                    .revert
                    .retain(|key| Some(key) != question.object.as_ref());
                request.revert.retain(|key| !question.keys.contains(key));
                request.keep.extend(question.object.clone());
                request.keep.extend(question.keys.clone());
            }
        }
    }
}

async fn offer_restart(plan: &RestoreResult) -> Result<bool> {
    for line in super::text::notes("", &plan.stale_pods) {
        output::eprint_line(&format!("  {line}"));
    }
    ask("These pods would go on carrying the change. Restart their workloads?").await
}

/// Whether the plan stays in the namespace `home`, or the operator lets it go beyond.
pub async fn may_leave(plan: &RestoreResult, home: Option<&str>) -> Result<bool> {
    let Some(home) = home else {
        return Ok(true);
    };
    let items = plan.items.iter().flatten();
    let outside = items
        .filter(|item| item.key.namespace != home && item.purpose != Some(RestorePurpose::Retain));
    let outside = Vec::from_iter(BTreeSet::from_iter(outside.map(|item| key(&item.key))));
    if outside.is_empty() {
        return Ok(true);
    }
    output::eprint_line(&format!(
        "The undo changes these objects outside the context's namespace, {0}; '-n {0}' leaves them:\n  {1}",
        output::escape(home),
        outside.join("\n  ")
    ));
    ask("Continue?").await
}

/// One line for each object that the plan deletes.
fn deleted(plan: &RestoreResult) -> Vec<String> {
    let keys = |change: ChangeType| {
        let items = plan.items.iter().flatten();
        items
            .filter(move |item| item.change == change)
            .map(|item| key(&item.key))
    };
    let created: BTreeSet<String> = keys(ChangeType::Created).collect();
    let line = |key: String| {
        if created.contains(&key) {
            format!("{key} (replaced by its past version)")
        } else {
            key
        }
    };
    keys(ChangeType::Deleted).map(line).collect()
}
