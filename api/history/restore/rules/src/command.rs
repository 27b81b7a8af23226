//! The commands that a result offers, each as a request and as the text for a shell.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::{BackupSource, Text};
use protocol::{RestoreCommand, RestoreRequest, RestoreTarget, UndoSelection, shell_quote};

use crate::step::Cure;

/// Of one result. A repeated run offers the next ones.
const MAX_CURES: usize = 100;

pub struct Commands<'a> {
    /// It selects the same when it is repeated, and has no flag that destroys data.
    pub request: RestoreRequest,
    source: Option<&'a BackupSource>,
}

impl<'a> Commands<'a> {
    pub fn new(request: &RestoreRequest, at: u64, source: Option<&'a BackupSource>) -> Self {
        let mut request = RestoreRequest {
            at: String::new(),
            before: None,
            id: None,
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
        Self { request, source }
    }

    pub fn again(&self, change: impl FnOnce(&mut RestoreRequest)) -> RestoreCommand {
        let mut request = self.request.clone();
        change(&mut request);
        render(&request, self.source)
    }

    pub fn cures(&self, cures: &[Cure]) -> Vec<RestoreCommand> {
        let (mut named, mut revisions, mut repeats) = (
            BTreeMap::<(Text, Option<u64>), Vec<_>>::new(),
            BTreeSet::new(),
            false,
        );
        for cure in BTreeSet::from_iter(cures).into_iter().take(MAX_CURES) {
            repeats |= !matches!(cure, Cure::Undo { .. });
            match cure {
                Cure::Restore { key, at } => named
                    .entry((key.namespace.clone(), *at))
                    .or_default()
                    .push(RestoreTarget {
                        resource: key.resource.to_string(),
                        name: Some(key.name.to_string()),
                    }),
                Cure::Undo { revision, .. } => revisions.extend([*revision]),
                Cure::Again => {}
            }
        }
        let mut commands = Vec::from_iter(named.into_iter().map(|((namespace, at), include)| {
            let request = RestoreRequest {
                at: at.map_or(self.request.at.clone(), |at| at.to_string()),
                namespace: (!namespace.is_empty()).then(|| namespace.to_string()),
                include,
                ..RestoreRequest::default()
            };
            render(&request, self.source.filter(|_| at.is_none()))
        }));
        if let revision @ Some(_) = revisions.pop_first() {
            let undo = Some(UndoSelection {
                revision,
                revisions: revisions.into_iter().collect(),
                ..UndoSelection::default()
            });
            commands.push(render(
                &RestoreRequest {
                    undo,
                    namespace: self.request.namespace.clone(),
                    ..RestoreRequest::default()
                },
                None,
            ));
        }
        commands.extend(repeats.then(|| self.again(|_| {})));
        commands
    }
}

/// As kubectl takes it: `deployments.apps/web`.
fn word(target: &RestoreTarget) -> String {
    let kind = target
        .resource
        .split_once('/')
        .map_or(target.resource.clone(), |(group, plural)| {
            format!("{plural}.{group}")
        });
    target
        .name
        .as_ref()
        .map_or(kind.clone(), |name| format!("{kind}/{name}"))
}

fn render(request: &RestoreRequest, source: Option<&BackupSource>) -> RestoreCommand {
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
        ("--at", Some(request.at.clone()).filter(|at| !at.is_empty())),
    ];
    let repeated = [
        ("--verb", undo.verbs),
        ("--exclude", request.exclude.iter().map(word).collect()),
        ("--keep-user", request.keep_users.clone()),
        ("--revert-user", request.revert_users.clone()),
        ("--replace-claim", request.replace_claims.clone()),
    ];
    for (flag, values) in single
        .map(|(flag, value)| (flag, Vec::from_iter(value)))
        .into_iter()
        .chain(repeated)
    {
        words.extend(
            values
                .into_iter()
                .flat_map(|value| [flag.to_owned(), value]),
        );
    }
    let switches = [
        (
            "-A",
            request.namespace.is_none()
                && (undo.target.is_some() || request.undo.is_none() && objects.is_empty()),
        ),
        ("--skip-conflicts", undo.skip_conflicts),
        ("--include-live-state", request.include_live_state),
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
