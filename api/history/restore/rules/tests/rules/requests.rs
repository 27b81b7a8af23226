//! Runs a restore, an undo or a recovery as a server would, and prints its events and its result.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use admission::write::Origin;
use eventstore::Command;
use past::{History, Moment, Read, Reader};
use protocol::{RestoreRequest, UndoSelection};
use recovery_rules as recovery;
use restore_rules::confirmation::withdraw_outdated_answers;
use restore_rules::hold::Hold;
use restore_rules::scope::Scope;
use restore_rules::select;
use restore_rules::select::undo::{Selector, Undo};
use restore_rules::step::Step;
use restore_rules::writes::batch;
use restore_rules::{Goal, Run};
use serde_json::{Value, json};

use crate::cluster::Cluster;

/// In the words of the scripts.
pub fn short(text: &str) -> String {
    let words = [
        ("pvc-00000000-0000-0000-0000-00000000000", "$v"),
        ("persistentvolumeclaims", "pvc"),
        ("persistentvolumes", "pv"),
        ("/default/", "/"),
        ("system:serviceaccount:default:", "sa:"),
    ];
    words.iter().fold(text.to_owned(), |text, (long, short)| {
        text.replace(long, short)
    })
}

fn selector(asked: &UndoSelection) -> Selector<'_> {
    if let Some(name) = &asked.release {
        return Selector::Release {
            namespace: "default".to_owned(),
            name: name.clone(),
            until: None,
        };
    }

    match (asked.id, &asked.since) {
        (Some(id), _) => Selector::Id(id),
        (_, Some(since)) => Selector::Search {
            user: asked.user.clone(),
            revisions: since.parse().unwrap()
                ..=asked
                    .until
                    .as_ref()
                    .map_or(u64::MAX, |it| it.parse().unwrap()),
            filter: Box::new(|it| Ok(asked.user.iter().all(|user| it.event.actor.name() == user))),
        },
        _ => Selector::Revisions(
            asked
                .revision
                .iter()
                .chain(&asked.revisions)
                .copied()
                .collect(),
        ),
    }
}

impl Cluster {
    pub fn run(&mut self, request: Value) -> Vec<String> {
        let request: RestoreRequest = serde_json::from_str(
            &request
                .to_string()
                .replace("\"sa:", "\"system:serviceaccount:default:"),
        )
        .unwrap();
        let history = self.history.clone();
        history
            .faults
            .fail_each_read(|| self.start(request.clone()));
        let mut lines = match self.start(request).and_then(|run| self.finish(run)) {
            Ok(events) => events,
            Err(error) => return vec![format!("error: {}", error.message)],
        };
        let result = &self.last;
        for (label, notes) in [
            ("unconfirmed", &result.unconfirmed),
            ("conflict", &result.conflicts),
            ("left", &result.left),
            ("warning", &result.warnings),
            ("live", &result.live_state),
            ("differs", &result.differences),
            ("stale", &result.stale_pods),
            ("unchecked", &result.unchecked),
        ] {
            lines.extend(
                notes
                    .iter()
                    .map(|it| format!("{label} {}: {}", it.key, it.why)),
            );
        }
        lines.extend(
            result
                .questions
                .iter()
                .map(|it| format!("question: {}", it.yes.command)),
        );
        lines.extend(
            result
                .cures
                .iter()
                .map(|it| format!("cure: {}", it.command)),
        );
        for entry in &result.taken_back {
            lines.extend(entry.in_git.iter().map(|it| format!("in git: {it}")));
            lines.extend(
                entry
                    .first
                    .iter()
                    .map(|it| format!("first: {}", it.command)),
            );
            let afterwards = entry.afterwards.iter();
            lines.extend(afterwards.map(|it| format!("afterwards: {}", it.command)));
        }
        lines.extend(result.part.iter().map(|it| format!("part: {}", json!(it))));
        lines.push(format!("exit {}", result.exit_code));
        lines.iter().map(|it| short(it)).collect()
    }

    fn reader(&self) -> Reader {
        Reader::new(self.history.clone()).with_bounds(self.bounds)
    }

    fn start(&mut self, mut request: RestoreRequest) -> Read<Run> {
        let reader = self.reader();
        withdraw_outdated_answers(&mut request, &reader, &self.caller)?;
        let view = reader.view();
        let (at, mut catalog) = (
            request.at.parse().unwrap_or(view.revision),
            self.catalogs.clone(),
        );
        let undo = request
            .undo
            .as_ref()
            .map(|it| {
                Undo::new(
                    &reader,
                    &mut catalog,
                    &self.caller,
                    &request,
                    &selector(it),
                    at,
                )
            })
            .transpose()?;
        let since = undo.as_ref().map_or(at, |it| it.since);
        let goal = Goal {
            at,
            since,
            past: Moment::at(&reader, since),
            selector: select::Selector::new(Scope::new(&self.catalog(), &request)?, catalog, undo),
            source: None,
            unserved: Vec::new(),
            is_mirror: self.is_mirror,
        };
        Run::new(reader, &view, request, goal)
    }

    fn finish(&mut self, mut run: Run) -> Read<Vec<String>> {
        let (mut request, mut lines) = (self.request("admin"), Vec::new());
        request.facts.operation = Some(run.goal.operation());
        loop {
            assert!(lines.len() < 20, "{lines:?}");
            self.history.faults.fail_each_read(|| {
                // These plans must not use up the cluster's random numbers, on which its results depend.
                let mut env = self.environment(Origin::Restore, &request);
                env.random = crate::cluster::counting_random(1 << 32);
                run.clone().plan(&env, &self.caller, &self.history.view())
            });
            let mut plan = run.plan(
                &self.environment(Origin::Restore, &request),
                &self.caller,
                &self.history.view(),
            )?;
            run.accept(&mut plan);
            let (mut steps, mut created) = (
                VecDeque::from(std::mem::take(&mut plan.steps)),
                BTreeSet::new(),
            );
            if steps.is_empty()
                && !self.meanwhile.is_empty()
                && (run.must_watch()
                    || plan.notes.terminating().next().is_some()
                    || plan.notes.holds().any(Hold::is_worth_waiting))
            {
                for line in std::mem::take(&mut self.meanwhile) {
                    self.line(&line);
                }
            } else if steps.is_empty() {
                if run.must_watch() {
                    let recheck = || run.clone().recheck(&self.caller, &mut plan.notes.clone());
                    self.history.faults.fail_each_read(recheck);
                    run.recheck(&self.caller, &mut plan.notes)?;
                }
                if let Some(last) = run.end_stage(plan.notes) {
                    self.last = run.result(last, &self.caller);
                    return Ok(lines);
                }
            }
            while !steps.is_empty() {
                let mut event = batch::next_event(&mut steps, &run.restored);
                batch::detach(&mut event, &created)?;
                self.history.apply(
                    &request,
                    run.goal.intent(),
                    event
                        .iter()
                        .flat_map(|it| it.expectations.clone())
                        .collect(),
                    Command::Objects(run.changes(&event)?),
                );
                lines.push(
                    Vec::from_iter(
                        event
                            .iter()
                            .map(|it| format!("{} {}", it.action.change(), it.key)),
                    )
                    .join(", "),
                );
                created.extend(event.iter().filter_map(Step::chosen_uid));
                run.record(event);
            }
        }
    }

    pub fn recover(&self, at: u64, mode: &str, pointers: &str) -> Vec<String> {
        let open = |secret: &Arc<eventstore::Object>| Some(secret.to_value());
        let then = self
            .history
            .view_at(at)
            .objects()
            .map(|it| (it.key.clone(), it.clone()))
            .collect();
        let (steps, notes) = recovery::from_backup(
            &self.reader(),
            at,
            then,
            &self.history.view(),
            match mode {
                "running" => recovery::Pods::Running,
                "without-nodes" => recovery::Pods::None,
                _ => recovery::Pods::OfMoment,
            },
            recovery::Secrets {
                open: &open,
                fit: &|_, _| Ok(()),
            },
        )
        .unwrap();
        let steps = steps.iter().map(|step| match step {
            recovery::Step::Put(it) => {
                let fields = pointers
                    .split_whitespace()
                    .filter_map(|pointer| Some(format!(" {}", it.to_value().pointer(pointer)?)));
                format!("put {}{}", it.key, String::from_iter(fields))
            }
            recovery::Step::Remove(it) => format!("remove {}", it.key),
        });
        steps
            .filter(|it| !it.contains('~'))
            .chain([json!(notes).to_string()])
            .map(|it| short(&it))
            .collect()
    }
}
