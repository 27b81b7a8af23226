//! The words for warnings and notices.

use eventstore::Key;
use protocol::shell_quote;

use super::managers;
use super::sentences::{deletion, risk_of_hold};
use crate::caller::Caller;
use crate::reason::{
    Notice, Outside, OutsideChange, RestoreMoment, Risk, Snapshot, Unheld, VolumeData, Warning,
};
use crate::volumes::DELETE_DATA_FLAG;

/// The pods that one warning names.
const MAX_PODS: usize = 20;

pub(super) fn warning(warning: &Warning, caller: &dyn Caller) -> String {
    match warning {
        Warning::OutsideNamespace => {
            "its change is not undone, because it is outside the namespace".to_owned()
        }
        Warning::PartOfOperation {
            helm,
            other,
            more,
            whole,
        } => {
            let operation = helm.as_deref().unwrap_or("a kubectl command");
            let others = match (other, more) {
                (None, _) => String::new(),
                (Some(other), 0) => format!(", which also changed {other}"),
                (Some(other), more) => format!(", which also changed {other} and {more} more"),
            };
            let whole = match whole {
                Some(command) => format!("to undo all of it: {command}"),
                None => "you lack the rights to undo all of it".to_owned(),
            };
            format!("this is only a part of {operation}{others}; {whole}")
        }
        Warning::UnknownLiveKind { entry, word } => unknown_live_kind(entry, word),
        Warning::NeedsDeleted(it) => format!(
            "it needs {}, which was deleted; {}",
            it.key,
            restore_outside(it)
        ),
        Warning::BelongsButOutside(it, change) => {
            let what = match change {
                OutsideChange::Deleted => "was deleted",
                OutsideChange::Newer => "is newer",
                OutsideChange::Changed => "has changed",
            };
            format!(
                "it belongs with the restored objects and {what}, but is outside the scope; {}",
                restore_outside(it)
            )
        }
        Warning::FilledFromSnapshot {
            snapshot: it,
            volume,
        } => format!(
            "its source is {}, so it lacks what was written to {volume} after that; check that its driver has filled it",
            snapshot(it)
        ),
        Warning::ManagedByHelm { release, namespace } => format!(
            "Helm manages it; if the change was Helm's, use 'helm rollback {} -n {}', which also corrects the release",
            shell_quote(release),
            shell_quote(namespace)
        ),
        Warning::MayDeleteVolumeData => {
            "deleting it can delete its data, unless its reclaim policy is Retain".to_owned()
        }
        Warning::WouldAwaitDeletion {
            deletion: it,
            limit_s,
        } => format!(
            "{}; the restore would wait up to {limit_s} s for it to go",
            deletion(it)
        ),
        Warning::WouldAwaitPod { hold, limit_s } => format!(
            "{}; the restore would wait up to {limit_s} s for that pod to stop",
            risk_of_hold(hold, caller)
        ),
        Warning::WouldHaveFault(fault) => {
            format!("in a sandbox, the result gives it a fault: {fault}")
        }
        Warning::PartlyRead { bound } => format!("only its newest {bound} changes were read"),
    }
}

/// A recovery says this too.
pub fn unknown_live_kind(entry: &str, word: &str) -> String {
    format!("{entry} names {word:?}, which is no kind of this cluster, so that protects nothing")
}

fn restore_outside(Outside { key, moment }: &Outside) -> String {
    let kind = match key.resource.split_once('/') {
        Some((group, plural)) => format!("{plural}.{group}"),
        None => key.resource.to_string(),
    };
    format!(
        "use 'reckon restore {kind}/{} {}'",
        key.name,
        flags_of(*moment)
    )
}

fn flags_of(moment: RestoreMoment) -> String {
    let source = if moment.is_of_backup {
        "--backup URL "
    } else {
        ""
    };
    format!("{source}--at {}", moment.revision)
}

fn snapshot(
    Snapshot {
        name,
        taken,
        moment,
    }: &Snapshot,
) -> String {
    let age = moment.map(|it| kinds::age::human(it.since_ms(*taken)));
    let age = age.map_or_default(|age| format!(", {age} before the moment"));
    format!("the VolumeSnapshot {name} (taken at {taken}{age})")
}

pub(super) fn notice(notice: &Notice, caller: &dyn Caller) -> String {
    match notice {
        Notice::CleanUpMayHaveRun { finalizers } => format!(
            "its deletion is cancelled, but the clean-up of {} may have run, also outside the cluster",
            finalizers.join(", ")
        ),
        Notice::CleanUpHasRun { finalizers } => format!(
            "its deletion had finished, so the clean-up of {} may have run, also outside the cluster",
            finalizers.join(", ")
        ),
        Notice::DataStays => "it gets an earlier image, but the data in its volumes stays as it is".to_owned(),
        Notice::TokensValidAgain => "it has its uid again, so unexpired tokens that are bound to it are valid again; delete it if they \
             were revoked on purpose".to_owned(),
        Notice::PodsNeedTokens { pods } => format!(
            "it has a new uid, so these pods may need new tokens, which they get if you replace them: {}",
            some_pods(pods)
        ),
        Notice::TokenStaysInvalid => "its token stays invalid, because its ServiceAccount has a new uid; it gets a new token, which its \
             users need".to_owned(),
        Notice::NotInSource { take_back, pause } => managers::not_in_source(take_back, *pause, caller),
        Notice::ManagerAbsent(manager) => managers::absent(manager),
        Notice::ManagerIdle => "it does not sync by itself now, so its objects stay as they are until it does".to_owned(),
        Notice::SyncedAgain => "its manager has created it again with other values, so it stays as its source has it".to_owned(),
        Notice::SnapshotCouldFill { claim, snapshot: it, moment } => format!(
            "its volume is gone, and {} reports that it is ready; to fill the claim from it, use 'reckon restore pvc/{} -n {} {} \
             --from-snapshots'",
            snapshot(it), claim.name, claim.namespace, flags_of(*moment)
        ),
        Notice::RetainedAgainstDriver => "the reclaim policy becomes Retain, so that its driver stops deleting it".to_owned(),
        Notice::Retained { claim, risk, data } => retained(claim, *risk, *data),
        Notice::OnlyVolumeObject => "only the object is restored: if the volume's data was deleted with it, that data is gone".to_owned(),
        Notice::ControllerNotHeld(why) => {
            let why = match why {
                Unheld::NotRestored => "this command would not bring it back".to_owned(),
                Unheld::Finalizer(name) => format!("that would run the finalizer {name}"),
                Unheld::Refused(message) => format!("of this refusal: {message}"),
            };
            format!("it may start a pod beside one that is still stopping, on the same storage; it cannot be held, because {why}")
        }
    }
}

fn some_pods(pods: &[Key]) -> String {
    let named = pods.iter().take(MAX_PODS);
    let mut names = Vec::from_iter(named.map(|pod| format!("{}/{}", pod.namespace, pod.name)));
    if pods.len() > MAX_PODS {
        names.push(format!("and {} more", pods.len() - MAX_PODS));
    }
    names.join(", ")
}

fn retained(claim: &Key, risk: Risk, data: VolumeData) -> String {
    let name = format!("the claim {}/{}", claim.namespace, claim.name);
    let why = match risk {
        Risk::OperatorsCleanUp => format!("an operator's clean-up may still delete {name}"),
        Risk::Replacement => format!("the restore replaces {name}"),
        Risk::Removal => format!("the restore can remove {name} (see {DELETE_DATA_FLAG})"),
        Risk::Manager => format!("Argo CD will delete {name} again"),
        Risk::FailingManager => format!("Argo CD may delete {name} again"),
        Risk::NotBack => format!("{name} is not back"),
    };
    let data = match data {
        VolumeData::Kept => "its data is kept",
        VolumeData::DirectoryMissing => "its directory is missing",
        VolumeData::Unknown => "it is not known whether its data exists",
    };
    format!("{data}: the reclaim policy becomes Retain, because {why}")
}
