//! The commands that a result offers, each as a request and as the text for a shell.
//!
//! Where no flag says the same as a field of the request, the text changes less: it leaves out `includeLiveState` and `replaceClaims`,
//! and keeps the whole kind of a name that is excluded in every namespace.

use std::collections::BTreeSet;

use eventstore::{BackupSource, Key};
use protocol::{RestoreCommand, RestoreRequest, shell_quote};

use crate::notes::Cure;
use crate::scope::{Scope, word};

/// The objects that one cure names. A repeated run offers the next ones.
const MAX_CURES: usize = 100;

pub struct Commands<'a> {
    /// It selects the same when it is repeated, and has no flag that destroys data.
    pub request: RestoreRequest,
    source: Option<&'a BackupSource>,
    /// The request's exclusions, as values of `--keep`.
    exclusions: Vec<String>,
}

impl<'a> Commands<'a> {
    pub fn new(
        request: &RestoreRequest,
        scope: &Scope,
        at: u64,
        source: Option<&'a BackupSource>,
    ) -> Self {
        let mut request = RestoreRequest {
            at: String::new(),
            before: None,
            id: None,
            confirmation: None,
            dry_run: false,
            wait_seconds: None,
            delete_volume_data: false,
            run_finalizers: false,
            ..request.clone()
        };
        match &mut request.undo {
            Some(undo) if undo.since.is_some() && undo.until.is_none() => {
                undo.until = Some(at.to_string())
            }
            Some(_) => {}
            None => request.at = at.to_string(),
        }
        Self {
            request,
            source,
            exclusions: scope.exclusion_words.clone(),
        }
    }

    pub fn again(&self, change: impl FnOnce(&mut RestoreRequest)) -> RestoreCommand {
        let mut request = self.request.clone();
        change(&mut request);
        render(&request, &self.exclusions, self.source)
    }

    /// None if nothing is known to help.
    pub fn cure(&self, cures: &[Cure]) -> Option<RestoreCommand> {
        let cures = BTreeSet::from_iter(cures);
        let deletions = cures
            .iter()
            .filter(|it| matches!(it, Cure::Keep(_)))
            .count();
        let reverts_conflicts = cures.contains(&Cure::RevertConflicts) && deletions <= MAX_CURES;
        let helps = |cure: &&Cure| matches!(cure, Cure::Revert(_) | Cure::Again);
        if !reverts_conflicts && !cures.iter().any(helps) {
            return None;
        }
        Some(self.again(|request| {
            let named = request.revert.len();
            for cure in cures {
                match (cure, &mut request.undo) {
                    (Cure::Revert(key), _)
                        if request.revert.len() < named + MAX_CURES
                            && !request.revert.contains(&key.into()) =>
                    {
                        request.revert.push(key.into());
                    }
                    (Cure::RevertConflicts, Some(undo)) => {
                        undo.revert_conflicts = reverts_conflicts
                    }
                    (Cure::Keep(key), _) if reverts_conflicts => request.keep.push(key.into()),
                    _ => {}
                }
            }
        }))
    }
}

fn answers(objects: &[protocol::Key], users: &[String]) -> Vec<String> {
    let objects = objects.iter().map(|key| Key::from(key).to_string());
    objects
        .chain(users.iter().map(|user| format!("user={user}")))
        .collect()
}

fn render(
    request: &RestoreRequest,
    exclusions: &[String],
    source: Option<&BackupSource>,
) -> RestoreCommand {
    let undo = request.undo.clone().unwrap_or_default();
    let mut words = vec![
        "reckon".to_owned(),
        if request.undo.is_some() {
            "undo"
        } else {
            "restore"
        }
        .to_owned(),
    ];
    words.extend(
        undo.revision
            .iter()
            .chain(&undo.revisions)
            .map(u64::to_string),
    );
    let (objects, kinds): (Vec<_>, Vec<_>) = request
        .include
        .iter()
        .chain(&undo.target)
        .partition(|it| it.name.is_some());
    words.extend(objects.iter().copied().map(word));
    words
        .extend((!kinds.is_empty()).then(|| Vec::from_iter(kinds.into_iter().map(word)).join(",")));
    let single = [
        ("--backup", source.map(|it| it.url.clone())),
        ("--cluster", source.map(|it| it.cluster.to_string())),
        ("--id", undo.id.map(|id| id.to_string())),
        ("--release", undo.release),
        ("--user", undo.user),
        ("--since", undo.since),
        ("--until", undo.until),
        ("--field", undo.field),
        ("-l", undo.label_selector.or(request.label_selector.clone())),
        ("-n", request.namespace.clone()),
        (
            "--conflicts",
            undo.skip_conflicts.then(|| "keep".to_owned()),
        ),
        (
            "--conflicts",
            undo.revert_conflicts.then(|| "revert".to_owned()),
        ),
        ("--at", Some(request.at.clone()).filter(|at| !at.is_empty())),
    ];
    let repeated = [
        ("--verb", undo.verbs),
        ("--field", undo.only_fields),
        ("--keep", exclusions.to_vec()),
        ("--keep", answers(&request.keep, &request.keep_users)),
        ("--revert", answers(&request.revert, &request.revert_users)),
    ];
    for (flag, values) in single
        .map(|(flag, value)| (flag, Vec::from_iter(value)))
        .into_iter()
        .chain(repeated)
    {
        for value in values {
            if value.starts_with('-') {
                words.push(format!("{flag}={value}"))
            } else {
                words.extend([flag.to_owned(), value])
            }
        }
    }
    let switches = [
        (
            "-A",
            request.namespace.is_none()
                && (undo.target.is_some() || request.undo.is_none() && objects.is_empty()),
        ),
        ("--restart", request.restart),
        ("--without-status", request.without_status),
        ("--from-snapshots", request.from_snapshots),
    ];
    words.extend(
        switches
            .into_iter()
            .filter(|(_, is_set)| *is_set)
            .map(|(flag, _)| flag.to_owned()),
    );
    RestoreCommand {
        command: Vec::from_iter(words.iter().map(|it| shell_quote(it))).join(" "),
        request: serde_json::json!(request),
    }
}
