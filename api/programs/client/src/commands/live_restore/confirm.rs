//! Asks the operator the questions of a restore's dry run, whether to restart pods, and whether to go on with its deletions and with
//! changes in other namespaces. After any question, the request carries the token of the dry run that it was about.

use std::collections::BTreeSet;

use anyhow::Result;
use protocol::{
    ChangeType, Received, RestorePurpose, RestoreQuestion, RestoreRequest, RestoreResult,
};

use super::stream::Restore;
use crate::commands::event_text::key;
use crate::commands::secret_mask::masked;
use crate::input::consent::ask;
use crate::output;
use crate::rest::Client;

/// A restore that has stopped is shown and confirmed again, at most this often.
const MAX_REPEATS: usize = 5;

pub struct Dialogue<'a> {
    /// Changes outside this namespace need a confirmation.
    home: Option<&'a str>,
    repeats: usize,
    /// Whether the last dry run was stopped itself, by a question that no answer removes.
    was_stopped: bool,
    has_written: bool,
}

impl<'a> Dialogue<'a> {
    pub fn new(home: Option<&'a str>) -> Self {
        Self {
            home,
            repeats: 0,
            was_stopped: false,
            has_written: false,
        }
    }

    /// Whether the operator agrees, or need not be asked. Pins `request` to the dry run that was shown.
    pub async fn confirm(&mut self, client: &Client, request: &mut RestoreRequest) -> Result<bool> {
        let plan = answered(client, request).await?;
        if plan.manifests.is_some() {
            return Ok(true);
        }
        (request.at, request.before) = (plan.at.to_string(), None);
        self.was_stopped = plan.stopped;

        let mut notices = Vec::new();
        if self.repeats == 0 {
            notices.extend(outside(&plan, self.home));
            notices.extend(deletions(request, &plan));
        } else if plan.items.iter().flatten().next().is_some() {
            notices.push(summary(request, &plan)?);
        }
        if request.confirmation.is_some() || !notices.is_empty() {
            request.confirmation.clone_from(&plan.confirmation);
        }

        for notice in notices {
            if !may_continue(&notice).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the restore has stopped for something that its dry run did not show. If so, that is printed, with what was written.
    pub fn must_repeat(
        &mut self,
        request: &RestoreRequest,
        answer: &Received<RestoreResult>,
    ) -> Result<bool> {
        let is_news = answer.stopped && request.confirmation.is_some() && !self.was_stopped;
        if !is_news || self.repeats == MAX_REPEATS {
            return Ok(false);
        }

        self.repeats += 1;
        self.has_written |= !answer.revisions.is_empty();
        output::eprint_line(&summary(request, answer)?);
        output::eprint_line("The cluster has changed since the dry run, so here is a new one.");
        Ok(true)
    }

    pub fn cancellation(&self) -> &'static str {
        if self.has_written {
            "Cancelled: nothing more was changed."
        } else {
            "Cancelled: nothing was changed."
        }
    }
}

/// The first dry run without a question. The answers are added to `request`.
pub async fn answered(
    client: &Client,
    request: &mut RestoreRequest,
) -> Result<Received<RestoreResult>> {
    let mut asked = BTreeSet::new();
    loop {
        let plan = Restore::new(RestoreRequest {
            dry_run: true,
            ..request.clone()
        })
        .run(client)
        .await?;

        let is_open = |it: &&RestoreQuestion| asked.insert(it.text.clone()) || is_edited(it, &plan);
        let open = Vec::from_iter(plan.questions.iter().filter(is_open));
        let offers_restart = open.is_empty() && plan.restart.is_some() && !request.restart;
        if open.is_empty() && !offers_restart {
            return Ok(plan);
        }

        request.confirmation.clone_from(&plan.confirmation);
        if offers_restart {
            if !offer_restart(&plan).await? {
                return Ok(plan);
            }
            request.restart = true;
        }
        if open.iter().any(|it| !it.keys.is_empty()) {
            let lines = super::text::steps_before(&plan);
            lines.iter().for_each(|line| output::eprint_line(line));
        }
        for question in open {
            answer(question, request).await?;
        }
    }
}

/// Whether one of the question's objects has changed since the dry run before, so that an earlier answer no longer holds.
fn is_edited(question: &RestoreQuestion, plan: &RestoreResult) -> bool {
    let edited = BTreeSet::from_iter(plan.unconfirmed.iter().map(|it| &it.key));
    question.objects.iter().any(|it| edited.contains(&it.key))
}

/// Asks, and puts the answer into `request`, in place of an earlier one.
async fn answer(question: &RestoreQuestion, request: &mut RestoreRequest) -> Result<()> {
    let notes = super::text::notes("", &question.objects);
    let lines = notes
        .into_iter()
        .chain(super::text::conflict_diff(question));
    lines.for_each(|line| output::eprint_line(&format!("  {line}")));
    let is_yes = ask(&output::escape(&question.text)).await?;

    let objects = Vec::from_iter(question.object.iter().chain(&question.keys).cloned());
    let is_other = |user: &String| Some(user) != question.user.as_ref();
    request.revert.retain(|it| !objects.contains(it));
    request.revert_users.retain(is_other);

    if is_yes {
        request.revert.extend(objects);
        request.revert_users.extend(question.user.clone());
    } else {
        request.keep.extend(objects);
        request.keep_users.extend(question.user.clone());
    }
    Ok(())
}

async fn offer_restart(plan: &RestoreResult) -> Result<bool> {
    for line in super::text::notes("", &plan.stale_pods) {
        output::eprint_line(&format!("  {line}"));
    }
    ask("These pods would go on carrying the change. Restart their workloads?").await
}

async fn may_continue(notice: &str) -> Result<bool> {
    output::eprint_line(notice);
    ask("Continue?").await
}

/// Whether the plan stays in the namespace `home`, or the operator lets it go beyond.
pub async fn may_leave(plan: &RestoreResult, home: Option<&str>) -> Result<bool> {
    match outside(plan, home) {
        Some(notice) => may_continue(&notice).await,
        None => Ok(true),
    }
}

/// A result without the commands that it offers, because the dialogue asks instead.
fn summary(request: &RestoreRequest, result: &Received<RestoreResult>) -> Result<String> {
    let mut shown = masked(result)?;
    shown.questions.clear();
    shown.cures.clear();
    shown.restart = None;

    let text = super::text::render(request, &shown, None);
    Ok(text.trim_end().to_owned())
}

/// Names the objects that the plan changes outside the namespace `home`.
fn outside(plan: &RestoreResult, home: Option<&str>) -> Option<String> {
    let home = home?;
    let items = plan.items.iter().flatten();
    let outside = items
        .filter(|item| item.key.namespace != home && item.purpose != Some(RestorePurpose::Retain));
    let outside = Vec::from_iter(BTreeSet::from_iter(outside.map(|item| key(&item.key))));

    (!outside.is_empty()).then(|| {
        format!(
            "The undo changes these objects outside the context's namespace, {0}; '-n {0}' leaves them:\n  {1}",
            output::escape(home),
            outside.join("\n  ")
        )
    })
}

/// Names the objects that the plan deletes.
fn deletions(request: &RestoreRequest, plan: &RestoreResult) -> Option<String> {
    let lines = deleted(plan);
    let action = match request.undo {
        Some(_) => "The undo".to_owned(),
        None => format!("Restoring revision {}", plan.at),
    };
    (!lines.is_empty())
        .then(|| format!("{action} deletes these objects:\n  {}", lines.join("\n  ")))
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
