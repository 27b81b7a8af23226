//! Puts a link into the words and the JSON that history, diagnosis and undo share.

use eventstore::Key;
use past::Version;
use protocol::{Actor, ManagedBy, ManagedCause, ManagedReason, SyncedSource};

use crate::adapter::Pause;
use crate::flux::{self, RELEASES};
use crate::link::{Link, Unknown, Work};
use crate::origin::Origin;
use crate::source::{Source, SourceKind, short};

/// What the reader of an answer may see.
pub trait Audience {
    /// Whether they may read this object's history at this revision.
    fn reads(&self, key: &Key, revision: u64) -> bool;

    /// The author of a change that they may read.
    fn author(&self, change: &Version) -> Actor;
}

/// The chain of a link as far as the audience may follow it. Of a manager that they may not read, they get only the name.
pub fn managed_by(link: &Link, audience: &dyn Audience) -> ManagedBy {
    let mut report = ManagedBy {
        tool: link.tool.to_owned(),
        kind: link.kind.to_owned(),
        manager: (&link.key).into(),
        reason: ManagedReason::Unknown,
        text: format!("{}'s {}", link.tool, name(link.kind, &link.key)),
        ..ManagedBy::default()
    };

    let mut current = link;
    loop {
        let manager = match (&current.manager, current.work) {
            (Some(manager), _) => manager,
            (None, work) => {
                report.text += unknown(work);
                return report;
            }
        };
        if !audience.reads(&current.key, manager.revision) {
            report.text += ", which you may not read";
            return report;
        }

        // The sources of the topmost sync are those in which the change was made.
        if !current.sources.is_empty() {
            report.sources = current.sources.iter().map(synced_source).collect();
        }
        let is_hidden = |it: &Version| !audience.reads(&it.record.key, it.record.revision);
        let has_hidden_input = current.edit_of_input().is_some_and(is_hidden);
        let Some(above) = current.above.as_ref().filter(|_| !has_hidden_input) else {
            add_origin(&mut report, current, audience);
            return report;
        };
        report.through.push((&above.key).into());
        let change = change(current, audience);
        report.text += &format!(", {change} by {}", name(above.kind, &above.key));
        current = above;
    }
}

fn add_origin(report: &mut ManagedBy, link: &Link, audience: &dyn Audience) {
    report.reason = match &link.origin {
        Origin::Commit => ManagedReason::Commit,
        Origin::Edit(_) => ManagedReason::Edit,
        Origin::Deletion(_) => ManagedReason::Deletion,
        Origin::Drift(_) => ManagedReason::Drift,
        Origin::Unknown if link.work == Work::Deletion => ManagedReason::Deletion,
        Origin::Unknown => ManagedReason::Sync,
    };

    let cause = link.origin.cause();
    let cause = cause.filter(|it| audience.reads(&it.record.key, it.record.revision));
    report.cause = cause.map(|change| ManagedCause {
        revision: change.event.last,
        time: change.event.time.milli(),
        actor: audience.author(change),
        key: (&change.record.key).into(),
    });

    let by = report.cause.as_ref().map_or_default(|cause| {
        let name = match cause.actor.name.as_str() {
            "" => "an unknown user",
            name => name,
        };
        format!(" by {name} at revision {}", cause.revision)
    });
    report.text += &match &link.origin {
        Origin::Commit => format!(", which synced {}", sources(&link.sources)),
        Origin::Drift(_) => format!(", which took back the change{by}"),
        Origin::Edit(_) if link.sources.is_empty() => format!(", {}{by}", change(link, audience)),
        Origin::Edit(_) => {
            format!(
                ", {}{by}, which synced {}",
                change(link, audience),
                sources(&link.sources)
            )
        }
        Origin::Deletion(_) => format!(", deleted{by}"),
        Origin::Unknown if link.work == Work::Deletion => ", which was being deleted".to_owned(),
        Origin::Unknown if link.sources.is_empty() => ", whose reason is not on record".to_owned(),
        Origin::Unknown => format!(", which synced {}", sources(&link.sources)),
    };
}

/// `Application argocd/shop`.
pub fn name(kind: &str, key: &Key) -> String {
    if key.namespace.is_empty() {
        return format!("{kind} {}", key.name);
    }
    format!("{kind} {}/{}", key.namespace, key.name)
}

/// The sources that have moved, or else all, for people.
pub fn sources(all: &[Source]) -> String {
    let has_moved = all.iter().any(Source::has_moved);
    let shown = all.iter().filter(|it| it.has_moved() || !has_moved);
    let shown = Vec::from_iter(shown.map(source));
    if shown.is_empty() {
        return "an unknown revision".to_owned();
    }
    shown.join(" and ")
}

/// What to do in git about a sync whose origin is a commit. It follows `In git: `.
pub fn git_step(link: &Link) -> String {
    revert_step(link.kind, &link.key, &link.sources)
}

/// The same from the parts of a link.
pub fn revert_step(kind: &str, manager: &Key, synced: &[Source]) -> String {
    let is_commit = |it: &Source| it.has_moved() && it.kind == SourceKind::Git;
    let action = if synced.iter().any(is_commit) {
        "revert the commit that did this, among"
    } else {
        "go back from"
    };
    let manager = name(kind, manager);
    format!("{action} {}, and let {manager} sync", sources(synced))
}

/// Why a manager leaves a deviation for now, and what ends that. It follows the manager's name.
pub fn pause(pause: Pause) -> &'static str {
    match pause {
        Pause::Suspended => "is suspended, and may take this back when it is resumed",
        Pause::Manual => "does not sync by itself, and may take this back with its next sync",
        Pause::SyncWindow => "is held by a sync window, and may take this back when that ends",
        Pause::LastAttemptFailed => {
            "failed at its last attempt, and may take this back with its next"
        }
        Pause::NextCommit => {
            "does not heal, and may take this back with the next commit or version"
        }
    }
}

/// Why a manager that kubectl has suspended is not held, and what would hold it.
pub fn resumed(manager: &Key, parent: &Key) -> String {
    let kind = if manager.resource == RELEASES {
        "helmrelease"
    } else {
        "kustomization"
    };
    format!(
        "{} removes a suspend that kubectl has set, so use `flux suspend {kind} {} -n {}`",
        name("Kustomization", parent),
        manager.name,
        manager.namespace
    )
}

pub fn synced_source(source: &Source) -> SyncedSource {
    let is_chart = source.kind == SourceKind::Chart;
    let path = Some(source.path.clone()).filter(|it| !it.is_empty());
    SyncedSource {
        repository: source.repository.clone(),
        path: path.clone().filter(|_| !is_chart),
        chart: path.filter(|_| is_chart),
        revision: source.revision.clone(),
        previous: source.previous.clone(),
        command: source.command(),
    }
}

fn source(source: &Source) -> String {
    let revision = short(&source.revision);
    let mut text = match (source.command(), source.kind) {
        (Some(command), _) => format!("`{command}`"),
        (None, _) if revision.is_empty() => "an unknown revision".to_owned(),
        (None, SourceKind::Git) => format!("commit {revision}"),
        (None, SourceKind::Chart) if source.path.is_empty() => format!("chart version {revision}"),
        (None, SourceKind::Chart) => format!("chart {} {revision}", source.path),
        (None, SourceKind::Artifact) => format!("version {revision}"),
    };

    if let Some(previous) = source.previous.as_ref().filter(|_| source.has_moved())
        && source.kind != SourceKind::Git
    {
        text += &format!(" (before: {})", short(previous));
    }
    if !source.repository.is_empty() {
        text += &format!(" of {}", source.repository);
    }
    text
}

/// `edited`, or `whose GitRepository flux-system/shop was edited`. It follows the manager's name.
fn change(link: &Link, audience: &dyn Audience) -> String {
    let Some(edit) = link.edit_of_input() else {
        return participle(&link.origin).to_owned();
    };
    let key = &edit.record.key;
    let kind = flux::input_kind(&key.resource);

    match kind.filter(|_| audience.reads(key, edit.record.revision)) {
        Some(kind) => format!("whose {} was {}", name(kind, key), participle(&link.origin)),
        None => "edited in an object that you may not read".to_owned(),
    }
}

fn participle(origin: &Origin) -> &'static str {
    match origin {
        Origin::Deletion(_) => "deleted",
        Origin::Edit(change) if !change.is_alive() => "deleted",
        Origin::Edit(change) if change.record.before == 0 => "created",
        Origin::Edit(_) | Origin::Commit | Origin::Drift(_) | Origin::Unknown => "edited",
    }
}

fn unknown(work: Work) -> &'static str {
    if work == Work::Unknown(Unknown::HistoryExpired) {
        return ", whose history has expired; the rest is unknown";
    }
    ", which is not recorded in this cluster; the rest is unknown"
}
