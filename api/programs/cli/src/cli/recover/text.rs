//! Describes a new cluster to the operator.

use client::commands::volume_note;
use client::output::escape;
use eventstore::MAX_SUPPORTED_VERSION;
use recovery::new_cluster::handover::warnings::some_of;
use recovery::new_cluster::{MAY_COME_BACK, Note, Notes, RestoreOptions, Restored, SettingsFrom};
use settings::Settings;

/// Objects that are named as not rolled back. Credentials are always named in full.
const MAX_NAMED: usize = 20;
const GRACE_PERIODS: &str = "\nA removed pod keeps its whole grace period if it has a claim or a StatefulSet's identity, and any other is \
    killed after 30 s at most. 'reckon status' names those that still run.";
const HOLD_MANAGERS: &str = "\nCorrect git before you start the server, or hold them before their controllers run: Argo CD with a 'deny' sync window, and Flux \
    with 'spec.suspend'.";

pub(super) fn summary(restored: &Restored) -> String {
    let ends = match (restored.before_revision, restored.archive_revision) {
        (loaded, reaches) if loaded < reaches => format!(
            "whose history was loaded up to revision {loaded}, the end of that contiguous range; the backup ends at revision {reaches}"
        ),
        (loaded, _) => format!("whose backup ends at revision {loaded}"),
    };
    format!(
        "{} objects as of revision {} ({}) of cluster {}, {ends}",
        restored.objects, restored.at, restored.at_time, restored.before
    )
}

fn workloads(options: &RestoreOptions) -> &'static str {
    if options.is_drill {
        "Nodes and pods are kept, but the old cluster's agents cannot join a drill."
    } else if options.keep_workloads {
        "Nodes and pods are kept: agents that rejoin adopt these pods' containers, and stop all others."
    } else {
        "Nodes and running pods are not kept: agents that rejoin replace all their containers. A plain 'reckon recover' keeps them."
    }
}

pub(super) fn notes(options: &RestoreOptions, notes: &Notes) -> String {
    let mut text = workloads(options).to_owned() + &changed_settings(options, notes);
    if !options.is_drill {
        text += GRACE_PERIODS;
    }
    text + &exceptions(notes)
}

fn changed_settings(options: &RestoreOptions, notes: &Notes) -> String {
    let heading = match options.settings_from {
        Some(SettingsFrom::Moment) => {
            "These settings changed after that moment, and are as they were then"
        }
        Some(SettingsFrom::End) | None => {
            "These settings changed after that moment, and are as the backup's end has them"
        }
    };
    list(heading, &notes.changed_settings, usize::MAX)
}

pub(super) fn inherited(settings: &Settings) -> String {
    let fields = Vec::from_iter(
        settings
            .iter()
            .map(|(it, _)| escape(&format!("--{}={}", it.flag, settings.shown(it)))),
    );
    line(
        "The servers inherit these settings from ClusterSettings, and need no flags for them",
        &fields,
    )
}

pub fn exceptions(notes: &Notes) -> String {
    let unreadable = format!("Warning: part of the backup could not be read, so {MAY_COME_BACK}");
    let newer = "These Secrets are as the backup's end has them, because the versions of that moment were shredded";
    let missing = "These Secrets are left out, because they cannot be decrypted";
    let pruned =
        "These resources are left out, because their history was pruned before it was backed up";
    let kept = "These objects follow the end of the backup, in whole or in part";
    let revived = "These credentials are valid again, because they went with their namespace, release or workload, or a program removed them";
    let disks = "Warning: these disks and snapshots changed after that moment, and their data is not rolled back";
    let ignored = "Warning: only the built-in declarations of live state were used";
    let partly_read = "Warning: these objects changed so often after that moment that only their newest changes were examined; check them";
    let interrupted = "Warning: these workloads will be interrupted";
    let not_rolling = "Warning: these workloads keep newer pods, and will not roll by themselves";
    let slow =
        "These removed pods keep their whole grace period, and their successors wait for them";
    let on_nfs = "New pods that write to the same NFS server wait for these removed pods";
    let local = "Warning: the data of these built-in volumes is lost, unless their nodes return with their disks";
    let without_backup = notes.volumes_without_backup.and_then(volume_note::text);

    [
        line(&unreadable, &notes.unreadable),
        volumes(&notes.retained_volumes),
        line(newer, &notes.newer_secrets),
        line(missing, &notes.missing_secrets),
        line(pruned, &notes.missing_resources),
        list(kept, &notes.not_rolled_back, MAX_NAMED),
        list(disks, &notes.changed_disks, usize::MAX),
        line(ignored, &notes.ignored),
        line(partly_read, &notes.partly_read),
        list(interrupted, &notes.interrupted, usize::MAX),
        list(not_rolling, &notes.not_rolling, usize::MAX),
        list(slow, &notes.slow_to_stop, usize::MAX),
        list(on_nfs, &notes.nfs_writers, usize::MAX),
        without_backup.map_or_default(|it| format!("\n{it}")),
        list(local, &notes.on_lost_nodes, usize::MAX),
        awaited(&notes.awaited_nodes),
        managers(notes),
        list(revived, &notes.credentials, usize::MAX),
        revocations(notes),
    ]
    .concat()
}

/// The names of users, subjects and bindings may have any characters.
fn revocations(notes: &Notes) -> String {
    let tokens = Vec::from_iter(notes.revoked_tokens.iter().map(|it| Note {
        object: it.object.clone(),
        what: escape(&it.what),
    }));
    let bindings = Vec::from_iter(notes.revoked_bindings.iter().map(|it| Note {
        object: escape(&it.object),
        what: format!("{}\n    {}", escape(&it.what), it.command),
    }));

    let invalid = "These tokens were revoked after that moment, and stay invalid";
    let back = "Warning: these bindings were revoked after that moment, and are back; once the cluster runs, remove them again";
    list(invalid, &tokens, usize::MAX) + &list(back, &bindings, usize::MAX)
}

fn managers(notes: &Notes) -> String {
    if notes.managers.is_empty() {
        return String::new();
    }

    // Anybody who can edit a manager chooses the texts of its sources.
    let lines = Vec::from_iter(notes.managers.iter().map(|it| Note {
        object: it.object.clone(),
        what: escape(&it.what),
    }));
    let heading = "Warning: these managers would move the cluster forward again, to what their sources have now";
    list(heading, &lines, MAX_NAMED) + HOLD_MANAGERS
}

pub fn volumes(retained: &[String]) -> String {
    let heading = "These PersistentVolumes have no claim in the new cluster, or one that is being deleted, and keep their data under the \
                   reclaim policy Retain";
    line(heading, retained)
}

/// A recovery keeps the level, so that the release which wrote the data can still run the new cluster.
pub fn unfinished_upgrade(level: u32) -> String {
    if !(1..MAX_SUPPORTED_VERSION).contains(&level) {
        return String::new();
    }
    format!(
        "\nThe format level is {level}, so the previous release can still run this cluster. To raise it to {MAX_SUPPORTED_VERSION} once the \
         cluster runs: reckon upgrade finish"
    )
}

pub fn awaited(nodes: &[String]) -> String {
    if nodes.is_empty() {
        return String::new();
    }
    format!(
        "\nUntil these nodes have said what they run, no pod with a claim or a StatefulSet's identity starts on another node: {}. That \
         wait ends with the node grace (--node-grace), unless the backup shows the pod's predecessor on such a node.",
        some_of(nodes)
    )
}

fn line(heading: &str, names: &[String]) -> String {
    match names {
        [] => String::new(),
        names => format!("\n{heading}: {}.", names.join(", ")),
    }
}

fn list(heading: &str, notes: &[Note<impl std::fmt::Display>], limit: usize) -> String {
    if notes.is_empty() {
        return String::new();
    }
    let named = notes.iter().take(limit);
    let mut lines = Vec::from_iter(named.map(|note| format!("{}: {}", note.object, note.what)));
    if notes.len() > limit {
        lines.push(format!(
            "and {} more, which -o json lists",
            notes.len() - limit
        ));
    }
    format!("\n{heading}:\n  {}", lines.join("\n  "))
}
