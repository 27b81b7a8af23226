//! Asks for a diagnosis, and words it in a line for each fact.

use diagnosis::survey::{self, Question};
use diagnosis::{Case, Reader, Sandbox, Scene};
use eventstore::{Key, Time};
use protocol::{Diagnosis, GitRepair, Link, PathStep, Repair};

use crate::memory::{Copy, Memory};

fn diagnose(memory: &Memory, now: Time, key: &Key) -> Diagnosis {
    let view = memory.state.view();
    let scene = Scene {
        reader: &Reader::new(memory),
        at: view.revision,
        time: now,
        view: Some(view),
    };
    let case = Case::open(scene, key, &|| None).unwrap().unwrap();
    case.close(memory, [Ok(Vec::new()), Ok(Vec::new())])
}

pub fn elsewhere(memory: &Memory, now: Time, key: &Key) -> Vec<String> {
    let Some(elsewhere) = diagnose(memory, now, key).elsewhere else {
        return vec!["absent".to_owned()];
    };

    let mut lines = Vec::new();
    for failed in &elsewhere.failed {
        let affected = failed
            .affected
            .iter()
            .map(|it| format!(", also {}", name(it)));
        lines.push(format!(
            "root: {}{}",
            step(&failed.root),
            String::from_iter(affected)
        ));
    }
    for recent in &elsewhere.operations {
        let mut line = format!("changed: {}", change(&recent.change));
        line.extend(recent.more_objects.then_some(" and more"));
        line.extend(recent.operation.iter().map(|it| format!(" in {}", it.text)));
        lines.push(line);
    }
    lines
}

pub fn times(memory: &Memory, now: Time, key: &Key) -> Vec<String> {
    let diagnosis = diagnose(memory, now, key);
    let symptom = diagnosis.symptom.iter().zip(&diagnosis.since);
    let mut lines =
        Vec::from_iter(symptom.map(|(text, it)| format!("{text}, since {}", it.revision)));
    lines.extend(
        diagnosis
            .onset
            .iter()
            .map(|it| format!("onset: {}", it.revision)),
    );
    lines.extend(diagnosis.last_outage.iter().map(|it| {
        let (from, to) = (it.from.revision, it.to.as_ref().unwrap().revision);
        format!("earlier: {}, from {from} to {to}", it.symptom)
    }));
    lines.push(format!("now: {}", memory.state.view().revision));
    lines
}

/// Without a key, it asks about the namespace.
pub fn why(memory: &Memory, now: Time, key: Option<Key>) -> Vec<String> {
    let view = memory.state.view();
    let scene = Scene {
        reader: &Reader::new(memory),
        at: view.revision,
        time: now,
        view: Some(view),
    };
    let sandboxes = || Some(Box::new(Copy(view.clone())) as Box<dyn Sandbox>);
    let close = |case: Case| lines(&case.close(memory, [Ok(Vec::new()), Ok(Vec::new())]));
    if let Some(key) = key {
        if view.get(&key).is_none() {
            let found = diagnosis::of_deleted(scene, &key).unwrap();
            let advice = advice(found.repair.as_ref(), found.git.as_ref());
            return ["deleted".to_owned()].into_iter().chain(advice).collect();
        }
        return close(Case::open(scene, &key, &sandboxes).unwrap().unwrap());
    }
    let question = Question {
        namespace: "default",
        ..Question::default()
    };
    let (_, groups) = survey::of(scene, question, &sandboxes).unwrap();
    let group = |group: survey::Group| {
        let affected = group
            .affected
            .iter()
            .map(|it| format!(", also {}", name(&it.key)));
        let title = format!(
            "{}: {}{}",
            group.state,
            name(&group.case.key().into()),
            String::from_iter(affected)
        );
        [title].into_iter().chain(
            close(group.case)
                .into_iter()
                .map(|line| format!("  {line}")),
        )
    };
    groups.into_iter().flat_map(group).collect()
}

fn name(key: &protocol::Key) -> String {
    format!("{}/{}", key.resource.rsplit('/').next().unwrap(), key.name)
}

fn step(step: &PathStep) -> String {
    format!("{} ({})", name(&step.key), step.state)
}

fn change(link: &Link) -> String {
    // The loss of a node is an event without an object.
    if link.key.is_none() {
        return "no change".to_owned();
    }

    let fields = link.diff.iter().flatten().map(|it| format!(" {}", it.path));
    let manager = link.managed.iter().map(|it| format!(" [{}]", it.text));
    format!(
        "{} {} {}{}",
        link.event.actor.name,
        link.change.as_ref().unwrap(),
        name(link.key.as_ref().unwrap()),
        String::from_iter(fields.chain(manager))
    )
}

fn advice(repair: Option<&Repair>, git: Option<&GitRepair>) -> Vec<String> {
    let mut lines = Vec::from_iter(repair.map(|it| {
        format!("{}: {} [{}]", it.kind, it.reason, it.commands.join("; ")).replace(":  [", ": [")
    }));
    let also = repair.iter().flat_map(|it| &it.also);
    lines.extend(also.map(|it| format!("  also {} {}", it.change, name(&it.key))));
    if let Some(git) = git {
        lines.extend(git.warning.iter().map(|it| format!("warning: {it}")));
        lines.push(format!("in git: {}", git.step));
        lines.extend(git.afterwards.iter().map(|it| format!("afterwards: {it}")));
    }
    lines
}

fn lines(diagnosis: &Diagnosis) -> Vec<String> {
    let path = |steps: &[PathStep]| Vec::from_iter(steps.iter().map(step)).join(" → ");
    let mut lines = vec![format!(
        "{}: {}",
        diagnosis.state,
        diagnosis.symptom.as_deref().unwrap_or("no symptom")
    )];
    let dated = diagnosis
        .since
        .iter()
        .filter_map(|it| it.source_time.as_ref());
    lines.extend(dated.map(|it| format!("since {it}")));
    lines.extend(diagnosis.reason.iter().map(|it| format!("reason: {it}")));
    lines.extend(
        diagnosis
            .path
            .get(1..)
            .map(|it| format!("path: {}", path(it))),
    );
    for cause in &diagnosis.causes {
        lines.push(format!(
            "{}: {}: {}",
            cause.certainty,
            change(&cause.change),
            cause.evidence
        ));
        lines.extend(
            cause
                .together
                .iter()
                .map(|it| format!("  with {}", change(it))),
        );
        lines.extend(cause.operation.iter().map(|it| format!("  of {}", it.text)));
        lines.extend(cause.caveats.iter().map(|it| format!("  but {it}")));
    }
    lines.extend(advice(diagnosis.repair.as_ref(), diagnosis.git.as_ref()));
    lines.extend(diagnosis.accept.iter().map(|it| format!("accept: {it}")));
    lines.extend(
        diagnosis
            .branches
            .iter()
            .map(|it| format!("branch: {}", path(it))),
    );
    lines.extend(
        diagnosis
            .other_faults
            .iter()
            .map(|it| format!("other: {}", step(it))),
    );
    for (label, links) in [
        ("trigger", &diagnosis.triggers),
        ("later", &diagnosis.later),
        ("nearby", &diagnosis.nearby),
    ] {
        lines.extend(links.iter().map(|it| format!("{label}: {}", change(it))));
    }
    lines.extend(
        diagnosis
            .unseen
            .iter()
            .map(|it| format!("unseen: {}", it.what)),
    );
    lines
}
