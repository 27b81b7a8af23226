//! Renders verdicts and reasons as the released lists and sentences of a result. Only an object that is not back gives the exit code 1.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::Key;
use past::stale::{Command, Gap, NoRollout};
use protocol::{RestoreNote, RestoreQuestion, RestoreResult, shell_quote};

use super::{Commands, Verdict, Verdicts, managers, revocations};
use crate::caller::{Caller, SECRET_NEEDS_RIGHT};
use crate::hold::{Hold, SecondWriter, Shutdown};
use crate::notes::{Ask, Cure, Note, Notes, Obstacle};
use crate::reason::{
    Class, Conflict, DataDoubt, DataPlace, Deletion, Did, Difference, Exemption, FieldValues,
    Irreversible, LiveState, NotReplaced, Notice, Outside, OutsideChange, Reason, RemadeClaim,
    RestoreMoment, Risk, Snapshot, Unchecked, Unheld, Unreplaced, VolumeData, VolumeFault,
    VolumeProblem, Warning,
};
use crate::volumes::DELETE_DATA_FLAG;

pub const NOT_ON_A_MIRROR: &str = "is not possible in a mirror's source";

/// Of one result. Each repeats the request twice. The objects of the others are still listed.
const MAX_QUESTIONS: usize = 100;
/// The pods that one warning names.
const MAX_PODS: usize = 20;

/// `notes` are those of the whole run, and `verdicts` have taken them in.
pub(crate) fn result(
    verdicts: &Verdicts,
    notes: &Notes,
    commands: &Commands,
    caller: &dyn Caller,
) -> RestoreResult {
    let lists = Lists { notes, caller };
    let is_stopped = notes.is_stopped();
    let is_failure = |(key, verdict): (&Key, &Verdict)| match verdict {
        Verdict::NotBack(reason) => caller.sees(key) || reason.class() == Class::Lost,
        Verdict::Unchecked(_) | Verdict::Back | Verdict::Kept(_) => false,
    };
    let has_failed = is_stopped || verdicts.iter().any(is_failure);

    let asked = lists.asked();
    let (open_conflicts, other_questions): (Vec<&Note>, Vec<&Note>) = asked
        .values()
        .flatten()
        .partition(|note| note.is_open_conflict());
    let left = lists.left(other_questions);
    let not_back = open_conflicts.into_iter().chain(left.iter().copied());
    let not_back = not_back.chain(notes.of(&[Class::Lost, Class::Difference]));

    let unchecked = Vec::from_iter(verdicts.unchecked_notes());
    let warnings = notes.of(&[Class::Notice, Class::Warning, Class::Kept, Class::Lost]);
    let warnings = warnings.chain(&unchecked);
    let conflicts = notes.iter();
    let conflicts = conflicts.filter(|it| matches!(it.reason, Reason::Conflict { .. }));

    let stale = |wanted: NotReplaced| {
        let is_wanted = move |note: &&Note| matches!(&note.reason, Reason::StalePod { why, .. } if *why == wanted);
        notes.iter().filter(is_wanted)
    };
    let can_restart = stale(NotReplaced::NeedsRestart).next().is_some();
    let of_jobs = stale(NotReplaced::NoRollout(NoRollout::Job));
    let of_jobs = of_jobs.filter(|note| caller.sees(&note.key));

    let mut cures = notes.cures.clone();
    let revoked = revocations::objects(notes);
    cures.retain(|cure| match cure {
        Cure::Revert(key) if revoked.contains(key) => false,
        Cure::Revert(key) | Cure::Keep(key) => has_failed && caller.sees(key),
        Cure::RevertConflicts | Cure::Again => has_failed,
    });

    RestoreResult {
        exit_code: has_failed.into(),
        stopped: is_stopped,
        not_back: lists.shown(not_back),
        kept: lists.of(&[
            Class::Chosen,
            Class::Kept,
            Class::LiveState,
            Class::Assigned,
        ]),
        unchecked: lists.shown(&unchecked),
        stale_pods: lists.of(&[Class::StalePod]),
        of_jobs: Vec::from_iter(of_jobs.map(|note| note.key.to_string())),
        restart: can_restart.then(|| commands.again(|it| it.restart = true)),
        questions: lists.questions(&asked, commands),
        cures: commands.cure(&cures).into_iter().collect(),
        taken_back: managers::advice(notes, commands, caller),
        left: lists.shown(left),
        warnings: lists.shown(warnings),
        live_state: lists.of(&[Class::LiveState]),
        differences: lists.of(&[Class::Difference, Class::Assigned]),
        conflicts: lists.shown(conflicts),
        ..RestoreResult::default()
    }
}

struct Lists<'a> {
    notes: &'a Notes,
    caller: &'a dyn Caller,
}

impl<'a> Lists<'a> {
    /// Those that the caller sees, each once.
    fn shown<'n>(&self, notes: impl IntoIterator<Item = &'n Note>) -> Vec<RestoreNote> {
        let mut listed = BTreeSet::new();
        let mut shown = Vec::new();
        for note in notes {
            let why = sentence(&note.reason, self.caller);
            if self.caller.sees(&note.key) && listed.insert((&note.key, why.clone())) {
                let key = note.key.to_string();
                shown.push(RestoreNote { key, why });
            }
        }
        shown
    }

    fn of(&self, classes: &[Class]) -> Vec<RestoreNote> {
        self.shown(self.notes.of(classes))
    }

    /// The notes of each open question, by their keys and sentences.
    fn asked(&self) -> BTreeMap<Ask, Vec<&'a Note>> {
        let mut asked = BTreeMap::<Ask, Vec<&Note>>::new();
        for note in self.notes.iter().filter(|it| self.caller.sees(&it.key)) {
            if let Some(ask) = note.question() {
                asked.entry(ask).or_default().push(note);
            }
        }

        for notes in asked.values_mut() {
            notes.sort_by_cached_key(|it| (it.key.clone(), sentence(&it.reason, self.caller)));
        }
        asked
    }

    /// What could not be restored, and the claims that may lack their data.
    fn left(&self, questions: Vec<&'a Note>) -> Vec<&'a Note> {
        let held = BTreeSet::from_iter(self.notes.of(&[Class::Held]).map(|it| &it.key));
        let classes = &[
            Class::Held,
            Class::Terminating,
            Class::Skipped,
            Class::Waiting,
        ];
        let mut left = Vec::from_iter(self.notes.of(classes));
        // A pod that waits for its namesake is held too.
        left.retain(|it| it.class() != Class::Terminating || !held.contains(&it.key));
        left.extend(questions);
        left.extend(self.notes.of(&[Class::TakenBack]));

        let listed = BTreeSet::from_iter(left.iter().map(|it| &it.key));
        let without_data = self.notes.of(&[Class::WithoutData]);
        left.extend(without_data.filter(|it| !listed.contains(&it.key)));
        left
    }

    fn questions(
        &self,
        asked: &BTreeMap<Ask, Vec<&Note>>,
        commands: &Commands,
    ) -> Vec<RestoreQuestion> {
        let mut questions = Vec::new();
        for (ask, notes) in asked.iter().take(MAX_QUESTIONS) {
            let objects = self.shown(notes.iter().copied());
            let mut question = match ask {
                Ask::User(user) => question_about_user(user, objects, commands),
                Ask::Revoker(user) => RestoreQuestion {
                    text: format!("Give back all this access, which {user} revoked?"),
                    ..question_about_user(user, objects, commands)
                },
                Ask::Object(key, obstacle) => {
                    question_about_object(key, *obstacle, objects, commands)
                }
                Ask::Manager(manager) => {
                    managers::question(manager, self.notes, objects, commands, self.caller)
                }
            };
            if let Ask::Object(key, Obstacle::Conflict) = ask {
                let fields = self.notes.conflict_fields.get(key);
                question.diff = fields.cloned().unwrap_or_default();
            }
            questions.push(question);
        }
        questions
    }
}

fn question_about_user(
    user: &str,
    objects: Vec<RestoreNote>,
    commands: &Commands,
) -> RestoreQuestion {
    RestoreQuestion {
        text: format!(
            "Revert these changes by {user}? If they record a failover, that sends writes to a former primary."
        ),
        user: Some(user.to_owned()),
        objects,
        yes: commands.again(|it| it.revert_users.push(user.to_owned())),
        no: commands.again(|it| it.keep_users.push(user.to_owned())),
        ..RestoreQuestion::default()
    }
}

fn question_about_object(
    key: &Key,
    obstacle: Obstacle,
    objects: Vec<RestoreNote>,
    commands: &Commands,
) -> RestoreQuestion {
    let claim = format!("{}/{}", key.namespace, key.name);
    let text = match obstacle {
        Obstacle::Conflict => {
            format!("Give {key} its earlier version? That discards the later change.")
        }
        Obstacle::Harm => format!("Give {key} its earlier version, although that does harm?"),
        Obstacle::MissingClaim => format!(
            "Bring the claim {claim} back too? Without it, its user may start on an empty volume."
        ),
        Obstacle::LiveState => format!(
            "Give {key} its earlier version? If it is a lock, that can give a database two primaries."
        ),
        Obstacle::Revoked => {
            format!("Give {key} its earlier version? That gives back the revoked access.")
        }
        Obstacle::OtherVolume => format!(
            "Stop the pods of the claim {claim}, and give it its earlier volume? The newer volume is kept, but what was written to it is no longer served."
        ),
    };
    RestoreQuestion {
        text,
        claim: (obstacle == Obstacle::OtherVolume).then_some(claim),
        object: Some(key.into()),
        objects,
        yes: commands.again(|it| it.revert.push(key.into())),
        no: commands.again(|it| {
            it.revert.retain(|other| *other != key.into());
            it.keep.push(key.into());
        }),
        ..RestoreQuestion::default()
    }
}

/// What a result says of an object.
fn sentence(reason: &Reason, caller: &dyn Caller) -> String {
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

fn deletion(deletion: &Deletion) -> String {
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

fn risk_of_hold(hold: &Hold, caller: &dyn Caller) -> String {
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

fn warning(warning: &Warning, caller: &dyn Caller) -> String {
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

fn notice(notice: &Notice, caller: &dyn Caller) -> String {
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
