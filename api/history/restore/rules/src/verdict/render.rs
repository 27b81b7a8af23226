//! Renders verdicts and reasons as the released lists and questions of a result. Only an object that is not back gives the exit code 1.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::Key;
use past::stale::NoRollout;
use protocol::{RestoreNote, RestoreQuestion, RestoreResult};

use super::sentences::sentence;
use super::{Commands, Verdict, Verdicts, managers, revocations};
use crate::caller::Caller;
use crate::notes::{Ask, Cure, Note, Notes, Obstacle};
use crate::reason::{Class, NotReplaced, Reason};

/// Of one result. Each repeats the request twice. The objects of the others are still listed.
const MAX_QUESTIONS: usize = 100;

/// `notes` are those of the whole run, and `verdicts` have taken them in. `unconfirmed` is what differs from the request's dry run.
pub(crate) fn result(
    verdicts: &Verdicts,
    notes: &Notes,
    unconfirmed: &[Note],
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
        unconfirmed: lists.shown(unconfirmed),
        accepted_harm: lists.shown(notes.iter().filter(|it| it.is_accepted_harm())),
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
        yes: commands.again(|it| {
            it.revert_users.retain(|other| other != user);
            it.revert_users.push(user.to_owned());
        }),
        no: commands.again(|it| {
            it.revert_users.retain(|other| other != user);
            it.keep_users.push(user.to_owned());
        }),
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
