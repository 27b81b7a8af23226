//! The words for each reason why an object is not back, or stays as it is.

use eventstore::Key;
use past::stale::{Command, Gap, NoRollout};
use protocol::shell_quote;

use super::warnings::{notice, warning};
use super::{managers, revocations};
use crate::caller::{Caller, SECRET_NEEDS_RIGHT};
use crate::hold::{Hold, SecondWriter, Shutdown};
use crate::reason::{
    Conflict, DataDoubt, DataPlace, Deletion, Did, Difference, Exemption, FieldValues,
    Irreversible, LiveState, NotReplaced, Reason, RemadeClaim, Unchecked, Unreplaced, VolumeFault,
    VolumeProblem,
};
use crate::volumes::DELETE_DATA_FLAG;

pub const NOT_ON_A_MIRROR: &str = "is not possible in a mirror's source";

/// What a result says of an object.
pub(super) fn sentence(reason: &Reason, caller: &dyn Caller) -> String {
    match reason {
        Reason::Refused(message) => message.clone(),
        Reason::TakenBack { take_back, .. } => managers::taken_back(take_back, caller),
        Reason::SecretNeedsRight => SECRET_NEEDS_RIGHT.to_owned(),
        Reason::NotRecordedByMirror { kind } => {
            format!("the mirror did not record this {kind}'s values")
        }
        Reason::NotServed { resource } => format!("this cluster does not serve {resource}"),
        Reason::VersionNotServed { version } => format!(
            "its CustomResourceDefinition no longer has the version {version}; restore the definition first"
        ),
        Reason::DefinitionNotRestored { name } => {
            format!("its CustomResourceDefinition {name} was not restored")
        }
        Reason::DefinitionMissing { name } => {
            format!("its CustomResourceDefinition {name} does not exist; restore crd/{name} first")
        }
        Reason::NamespaceMissing => NAMESPACE_MISSING.to_owned(),
        Reason::NamespaceTerminating => "its namespace is being deleted".to_owned(),
        Reason::DeletedWithNamespace(it) | Reason::Terminating(it) => deletion(it),
        Reason::StillTerminating {
            deletion: it,
            limit_s,
        } => format!("{}, and did not go within {limit_s} s", deletion(it)),
        Reason::DeletedDuringRestore => DELETED_DURING_RESTORE.to_owned(),
        Reason::DeletedAfterStart { user, revision } => {
            format!("{user} deleted it at revision {revision}, after this command began")
        }
        Reason::Unconfirmed(why) => super::confirmations::unconfirmed(why),
        Reason::NodeNotConnected => NODE_NOT_CONNECTED.to_owned(),
        Reason::TooManyChanges { bound } => format!(
            "it has changed more than {bound} times, so it is not known whether a program did; name it to restore it"
        ),
        Reason::OnlyReplaceable(effect) => {
            format!("it can only be replaced, which {}", irreversible(effect))
        }
        Reason::NotReplacedWithoutOwners => exemption(&Exemption::OwnersGone, false),
        Reason::NotReplacedWithoutVolume(it) => {
            format!("it is not replaced, because {}", volume_problem(it))
        }
        Reason::WouldReturnWithout(key) => format!(
            "it would return without {key}; remove the cause, or leave that object out with --keep"
        ),
        Reason::WouldDeleteKept(key) => {
            format!("deleting it would also delete {key}, which stays as it is")
        }
        Reason::WouldLackData { claim } | Reason::NeedsClaim { claim } => {
            format!("it would be without its data in {claim}")
        }
        Reason::ClaimRemade(claim) => remade(claim),
        Reason::ClaimNotReplaced(claim, why) => format!("{}; {}", remade(claim), unreplaced(why)),
        Reason::PodNotConfirmed { pod } => format!(
            "{pod} was removed before its node confirmed that it had stopped; make sure that it has"
        ),
        Reason::ClaimOnOtherVolume { now, then, problem } => {
            other_volume(now, then, problem.as_ref())
        }
        Reason::ClaimLost(problem) => format!("{}, so the claim is Lost", volume_problem(problem)),
        Reason::MirrorDoesNotDelete => MIRROR_DOES_NOT_DELETE.to_owned(),
        Reason::MirrorLacksContents => MIRROR_LACKS_CONTENTS.to_owned(),
        Reason::HeldBack(reason) => sentence(reason, caller),
        Reason::Exempt { why, is_named } => exemption(why, *is_named),

        Reason::OwnerMissing(owner) => {
            format!("its owner {owner} does not exist; restore the owner, then restore again")
        }
        Reason::ReturnsWithOwner(owner) => format!("it returns with its owner {owner}"),
        Reason::WithoutHeldOwner(owner) => {
            format!("it is without its owner {owner} until that is back")
        }
        Reason::ClaimAwaitsPods => CLAIM_AWAITS_PODS.to_owned(),
        Reason::TooManySwaps => TOO_MANY_SWAPS.to_owned(),
        Reason::Held(hold) => held(hold, caller),
        Reason::SecondWriter { beside, .. } => second_writer(beside, caller),

        Reason::Conflict {
            conflict: it,
            editors,
            ..
        } => conflict(it, editors),
        Reason::Harm { victim, fault, .. } => harm(victim.as_ref(), fault),
        Reason::ProgramChange { user, did: it, .. } => format!("{user} {}", did(it)),
        Reason::LiveState { why, .. } => live_state(why),
        Reason::Revoked { revocation, .. } => revocations::sentence(revocation),

        Reason::OtherClaims { has, lacks } => {
            format!("it has {has} instead of {lacks} (taken, or out of range)")
        }
        Reason::FieldChangedByProgram { path } => {
            format!("{path} stays as it is, because a program has changed it too")
        }
        Reason::ValuesNotReadable => "you may not read its values".to_owned(),
        Reason::DataInDoubt(it) => data_doubt(it),
        Reason::Differs { difference: it, .. } => difference(it),
        Reason::Unchecked(why) => unchecked(why),
        Reason::StalePod {
            source,
            why,
            command,
        } => format!(
            "it started with the change of {source}; {}",
            not_replaced(why, command)
        ),

        Reason::KeptByRequest => "the request keeps it".to_owned(),
        Reason::EarlierHelmRecord => EARLIER_HELM_RECORD.to_owned(),
        Reason::WithoutOwner(owner) => format!("it is without its owner {owner}, which is gone"),
        Reason::ClaimOfStatefulSet { name } => {
            format!("not deleted, because the StatefulSet {name} uses it (see {DELETE_DATA_FLAG})")
        }
        Reason::DeletionPolicyStays => {
            format!("the deletion policy stays Retain; it was Delete (see {DELETE_DATA_FLAG})")
        }
        Reason::ReclaimPolicyStays { was } => {
            format!("the reclaim policy stays Retain; it was {was} (see {DELETE_DATA_FLAG})")
        }
        Reason::OperatorsChange {
            user,
            did: it,
            owner,
        } => format!(
            "{user} {}, which is the business of the operator of {owner}",
            did(it)
        ),
        Reason::ReportedBy { user } => format!("it is reported by {user}"),
        Reason::LiveField { pointer, why } => format!("{pointer} stays as it is, because {why}"),
        Reason::WithoutStatus { why } => format!("it returns without its status, because {why}"),
        Reason::ReturnsAsLastHeld { why } => {
            format!("{why}, so it returns as its last holder left it")
        }
        Reason::Autoscaled {
            kept,
            was,
            autoscaler,
        } => format!(
            "it keeps {kept} replicas instead of {was}, because the autoscaler {autoscaler} sets them"
        ),

        Reason::Warning(it) => warning(it, caller),
        Reason::Notice(it) => notice(it, caller),
    }
}

fn other_volume(now: &str, then: &str, problem: Option<&VolumeProblem>) -> String {
    let data = problem.map_or_else(|| format!("its data is on {then}"), volume_problem);
    format!("it does not have its data, because it is bound to the volume {now}; {data}")
}

const NODE_NOT_CONNECTED: &str = "it was deleted, and its agent is not connected; name it if the machine will return, or leave it out \
                                  with --keep";
const NAMESPACE_MISSING: &str =
    "its namespace does not exist; restore or create the namespace first";
const DELETED_DURING_RESTORE: &str = "the object was deleted again during the restore";
const MIRROR_DOES_NOT_DELETE: &str =
    "it is not deleted, because the mirror does not know all that would go with it";
const MIRROR_LACKS_CONTENTS: &str =
    "it returns without the contents that the mirror has not recorded";
const CLAIM_AWAITS_PODS: &str =
    "it stays terminating until its pods have stopped and it is replaced";
const EARLIER_HELM_RECORD: &str = "Helm has recorded a later operation on its release";
const TOO_MANY_SWAPS: &str = "too many objects need to swap IP addresses or ports in one event; restore fewer objects at a time";

pub(super) fn deletion(deletion: &Deletion) -> String {
    let mut text = "the object is being deleted".to_owned();
    if !deletion.finalizers.is_empty() {
        text += &format!(" (finalizers: {})", deletion.finalizers.join(", "));
    }
    if deletion.is_mirrored {
        text += &format!("; cancelling that {NOT_ON_A_MIRROR}");
    }
    text
}

fn exemption(why: &Exemption, is_named: bool) -> String {
    let left_out = |why: &str| {
        if is_named {
            why.to_owned()
        } else {
            format!("not restored, because {why}")
        }
    };
    match why {
        Exemption::Controlled if is_named => {
            "the object is managed by a controller; restore its owner instead".to_owned()
        }
        Exemption::Controlled => "it is left to its controller".to_owned(),
        Exemption::BuiltIn => "the object is built in, and a restore never deletes it".to_owned(),
        Exemption::Node => "a Node stands for a machine, so a restore never deletes one".to_owned(),
        Exemption::Completed => {
            left_out("the object had completed, and would run again if re-created")
        }
        Exemption::OwnersGone => {
            left_out("all of its owners are gone, and none of them is restored")
        }
        Exemption::OperatorMayReplace => left_out(
            "its owner is there already, and its operator may start another pod on the same storage",
        ),
        Exemption::ReleaseRecord => left_out(
            "it is a record of a HelmRelease, which Flux would upgrade again if that changed",
        ),
        Exemption::MayHoldData => {
            format!("not deleted, because it may hold a claim's data (see {DELETE_DATA_FLAG})")
        }
        Exemption::Irreversible(effect) => {
            format!("not deleted, because that {}", irreversible(effect))
        }
        Exemption::IrreversibleFor(key, effect) => format!(
            "not deleted, because {key} would go with it, which {}",
            irreversible(effect)
        ),
        Exemption::IrreversibleForUnseen => {
            "not deleted, because an object that you may not see would go with it for good"
                .to_owned()
        }
    }
}

fn irreversible(effect: &Irreversible) -> String {
    match effect {
        Irreversible::ErasesSnapshot => {
            format!("could erase a snapshot's data (see {DELETE_DATA_FLAG})")
        }
        Irreversible::RunsFinalizer(name) => {
            format!("would run the finalizer {name} (to allow it, name the object with --revert)")
        }
    }
}

fn volume_problem(problem: &VolumeProblem) -> String {
    let fault = match problem.fault {
        VolumeFault::Gone => "no longer exists",
        VolumeFault::OfOtherClaim => "belongs to another claim now",
        VolumeFault::DirectoryLost => "has lost its directory",
        VolumeFault::BeingDeleted => "is being deleted",
    };
    format!("its volume {} {fault}", problem.volume)
}

fn remade(claim: &RemadeClaim) -> String {
    let place = match &claim.data {
        DataPlace::Volume(name) => format!("on {name}"),
        DataPlace::Snapshot(name) => format!("in the VolumeSnapshot {name}"),
    };
    let volume = &claim.volume;
    format!("it was made again on the volume {volume}, and its data is {place}")
}

fn unreplaced(why: &Unreplaced) -> String {
    let cause = match why {
        Unreplaced::Mirrored => return format!("replacing it {NOT_ON_A_MIRROR}"),
        Unreplaced::Finalizer(name) => format!("it has the finalizer {name}"),
        Unreplaced::OwnerMissing => "its owner is missing".to_owned(),
        Unreplaced::Refused(message) => message.clone(),
        Unreplaced::PodWithoutController(pod) => {
            format!("nothing would start {pod} again; restore that pod too, or stop it")
        }
    };
    format!("it is not replaced, because {cause}")
}

fn data_doubt(doubt: &DataDoubt) -> String {
    match doubt {
        DataDoubt::VolumeNotRecorded(name) => format!(
            "the mirror does not record its volume {name}; if that still exists, remove the uid from its claimRef"
        ),
        DataDoubt::VolumeReclaimed(name) => format!(
            "its volume {name} was deleted under its reclaim policy, so only the objects are back, without the data"
        ),
        DataDoubt::BoundAfterDeletionOrder(name) => format!(
            "it is bound to its volume {name} again, but the deletion of that had been ordered; check its data"
        ),
        DataDoubt::DeletionOrdered(name) => format!("the deletion of its volume {name} had been ordered; check its data"),
        DataDoubt::SnapshotErased => "it had the policy Delete, so its driver has probably erased the snapshot, whatever its status says; \
             only the object is back".to_owned(),
    }
}

/// It ends with the command that ends the wait.
fn held(hold: &Hold, caller: &dyn Caller) -> String {
    let risk = risk_of_hold(hold, caller);
    if !caller.sees(&hold.pod) {
        return format!(
            "{risk}. The same command shows a user who may list pods how to end the wait"
        );
    }

    let state = match hold.shutdown {
        Shutdown::NotScaledDown => {
            let Hold { pod, storage, .. } = hold;
            return format!(
                "its earlier ReplicaSet {} is not scaled down yet, and may still start a pod that writes to {storage}",
                pod.name
            );
        }
        Shutdown::NotBegun => "it is about to be deleted".to_owned(),
        Shutdown::UnderWay { .. } => "it has not stopped yet".to_owned(),
        Shutdown::Overdue => "its grace period is over".to_owned(),
        Shutdown::NodeLost => format!("its node {} is lost", hold.node.name),
    };
    format!(
        "{risk}, and {state}. To end the wait, make sure that the pod no longer runs, and then run: \
         kubectl delete pod -n {} {} --force --grace-period=0",
        shell_quote(&hold.pod.namespace),
        shell_quote(&hold.pod.name),
    )
}

pub(super) fn risk_of_hold(hold: &Hold, caller: &dyn Caller) -> String {
    if !caller.sees(&hold.pod) {
        return "a pod of its predecessor may still write to its storage".to_owned();
    }
    let Hold { pod, storage, .. } = hold;
    format!(
        "its predecessor's pod {} may still write to {storage}",
        pod.name
    )
}

fn second_writer(SecondWriter { pod, storage }: &SecondWriter, caller: &dyn Caller) -> String {
    let other = if caller.sees(pod) {
        format!("{pod}, which writes to {storage}")
    } else {
        "another that writes to its storage".to_owned()
    };
    format!(
        "its earlier version starts a pod beside {other}; that can corrupt the data, unless the other pod stops first"
    )
}

fn conflict(conflict: &Conflict, editors: &[String]) -> String {
    let why = match conflict {
        Conflict::CreatedAgain => "it has been created again".to_owned(),
        Conflict::DeletedAndCreatedAgain => "it has been deleted and created again".to_owned(),
        Conflict::ChangedSinceCreation => {
            "the undo would delete it, but it has been changed since".to_owned()
        }
        Conflict::Deleted => "it has been deleted since".to_owned(),
        Conflict::NotDecryptable => {
            "it has been changed since, and one of its versions cannot be decrypted".to_owned()
        }
        Conflict::Converted => "it has been converted to another version since".to_owned(),
        Conflict::HasDependent(Some(key)) => format!("deleting it would also delete {key}"),
        Conflict::HasDependent(None) => {
            "deleting it would also delete an object that you may not see".to_owned()
        }
        Conflict::Field {
            path,
            revision,
            values,
        } => {
            let how = values
                .as_deref()
                .map_or_else(|| ", and it has changed again".to_owned(), field_values);
            format!("{path}: revision {revision} changed it{how}")
        }
    };
    if editors.is_empty() {
        return why;
    }
    format!("{why} (written by {})", editors.join(", "))
}

fn field_values(values: &FieldValues) -> String {
    let [before, after, now] =
        [&values.before, &values.after, &values.now].map(|it| it.as_deref().unwrap_or("(none)"));
    format!(" from {before} to {after}, and it has since become {now}")
}

fn harm(victim: Option<&Key>, fault: &str) -> String {
    match victim {
        Some(victim) => format!("its earlier version would break {victim}: {fault}"),
        None => format!("its earlier version would fail: {fault}"),
    }
}

fn did(did: &Did) -> String {
    match did {
        Did::Created => "created it".to_owned(),
        Did::Deleted => "deleted it".to_owned(),
        Did::DeletedInCleanUp => {
            "deleted it during a clean-up, but no returning object is known to need it".to_owned()
        }
        Did::Changed(paths) => format!("changed {paths}"),
        Did::CreatedAgain(paths) => format!("created it again, with other values in {paths}"),
    }
}

fn live_state(why: &LiveState) -> String {
    match why {
        LiveState::Declared(why) => why.clone(),
        LiveState::WithdrawnBy(users) => format!("it was withdrawn by {}", users.join(", ")),
        LiveState::DeletedLock => "it was a lock, which its next holder creates again".to_owned(),
    }
}

fn difference(difference: &Difference) -> String {
    match difference {
        Difference::Missing => "it is missing".to_owned(),
        Difference::StillTerminating => "it is still being deleted".to_owned(),
        Difference::Newer => "it is newer than the moment".to_owned(),
        Difference::Fields { paths } => format!("it has other values in {paths}"),
        Difference::EditedFields { paths, editors } => format!(
            "it has other values in {paths}; {} changed it, but it is left to its controller",
            editors.join(", ")
        ),
    }
}

fn unchecked(why: &Unchecked) -> String {
    match why {
        Unchecked::NotCompared => "it was not compared with its earlier version".to_owned(),
        Unchecked::ComparisonCut { bound } => format!(
            "it differs from its earlier version, and has changed more than {bound} times, so it is not known who changed it"
        ),
        Unchecked::Pods(Gap::Forbidden) => {
            "you may not list the pods of its namespace, so one may still carry its change"
                .to_owned()
        }
        Unchecked::Pods(Gap::Cut { pod }) => format!(
            "{pod} may still carry its change; the history that would tell is too long to read"
        ),
    }
}

fn not_replaced(why: &NotReplaced, command: &Command) -> String {
    let why = match why {
        // The result has the command with `--restart`.
        NotReplaced::NeedsRestart => return "nothing replaces it".to_owned(),
        NotReplaced::SetNotDeleted(set) => {
            return format!(
                "a rollout would start a second writer on its storage, and this command may not delete its ReplicaSet instead. \
                 When it suits you, run: kubectl delete replicaset -n {} {} --cascade=foreground",
                shell_quote(&set.namespace),
                shell_quote(&set.name),
            );
        }
        NotReplaced::NotServed => "its kind is not served",
        NotReplaced::Refused(message) => message,
        NotReplaced::JustRestarted => "it was restarted a moment ago",
        NotReplaced::NoRollout(why) => match why {
            NoRollout::NoWorkload => "no workload rolls it",
            NoRollout::OnDelete => "its workload has the strategy OnDelete",
            NoRollout::Paused => "its Deployment is paused",
            NoRollout::BelowPartition => "it is below its StatefulSet's partition",
            NoRollout::Unsupported => "its workload makes no rollouts",
            NoRollout::Blocked => "its StatefulSet waits for a pod that is not ready",
            NoRollout::Job => "a Job runs until it ends",
        },
    };
    format!("{why}. When it suits you, run: {command}")
}
