//! Lists the objects that a restore would delete, and asks the operator whether to go on.

use std::collections::BTreeSet;
use std::io::{IsTerminal, Write, stderr, stdin};

use anyhow::{Context, Result, bail};
use protocol::{ChangeType, RestoreRequest, RestoreResult};

use super::stream::Restore;
use crate::commands::event_text::key;
use crate::output;
use crate::rest::Client;

/// Objects that are created while the question is open would be deleted too, so it is asked again, at most this often.
const MAX_QUESTIONS: usize = 5;

pub fn is_interactive() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// True if the restore deletes nothing, or the operator has agreed to each deletion. Pins `request` to the revision that was shown.
pub async fn deletions(client: &Client, request: &mut RestoreRequest) -> Result<bool> {
    let mut agreed = BTreeSet::new();
    for question in 0.. {
        let mut dry_run = request.clone();
        dry_run.dry_run = true;
        let plan = Restore::new(dry_run).run(client).await?;
        if plan.manifests.is_some() {
            break;
        }
        (request.at, request.before) = (plan.at.to_string(), None);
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
        if !ask().await? {
            return Ok(false);
        }
        agreed.extend(lines);
    }
    Ok(true)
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
    let line = |key: String| match created.contains(&key) {
        true => format!("{key} (replaced by its past version)"),
        false => key,
    };
    keys(ChangeType::Deleted).map(line).collect()
}

/// Reads on a thread of its own, so that Ctrl-C is noticed meanwhile.
async fn ask() -> Result<bool> {
    write!(stderr(), "Continue? [y/N] ").context("failed to write to the terminal")?;
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let mut answer = String::new();
        drop(sender.send(stdin().read_line(&mut answer).map(|_| answer)));
    });
    let answer = receiver
        .await?
        .context("failed to read from the terminal")?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
