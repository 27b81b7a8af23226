//! The first lines of `reckon why`, and its answer for a namespace or the cluster.

use protocol::{
    Certainty, Diagnosis, Faults, GitRepair, HealthState, Key, Link, ObjectState, PathStep, Point,
    Repair, RepairKind, Unseen,
};

use crate::commands::event_text::{actor, changes, key, subject};
use crate::commands::unseen;
use crate::output::escape;

const MAX_LOG_LINE_BYTES: usize = 300;
const MAX_AFFECTED: usize = 8;

#[derive(Default)]
struct Lines(String);

pub fn text(diagnosis: &Diagnosis) -> String {
    let mut lines = Lines::default();
    if !diagnosis.state.text().is_empty() {
        lines.add("Health:", diagnosis.state.text());
    }
    let or_earlier = if diagnosis.since_or_earlier && diagnosis.since.is_some() {
        " or earlier"
    } else {
        ""
    };
    lines.add(
        "Symptom:",
        &format!(
            "{}{}{or_earlier}",
            diagnosis.symptom.as_deref().unwrap_or("none"),
            since(diagnosis.since.as_ref())
        ),
    );
    if let Some(outage) = &diagnosis.last_outage
        && let Some(to) = &outage.to
    {
        lines.add(
            "Earlier:",
            &format!(
                "{}, from {} to {}; explain it with --at",
                outage.symptom,
                point(&outage.from),
                point(to)
            ),
        );
    }
    lines.report(
        diagnosis.pod.as_ref(),
        diagnosis.reason.as_deref(),
        &diagnosis.log,
    );
    diagnosis
        .no_log
        .iter()
        .for_each(|why| lines.add("No log:", why));
    lines.path(&diagnosis.path);
    let mut repair = diagnosis.repair.as_ref();
    let mut git = diagnosis.git.as_ref();
    for cause in &diagnosis.causes {
        lines.change(
            if cause.certainty == Certainty::Recorded {
                "Cause:"
            } else {
                "Suspect:"
            },
            &cause.change,
            &cause.evidence,
        );
        match repair.take() {
            Some(repair) => lines.repair(repair),
            // From a server before 0.5.
            None => cause.undo.iter().for_each(|it| lines.add("Undo:", it)),
        }
        if let Some(git) = git.take() {
            lines.git(git);
        }
        cause.caveats.iter().for_each(|it| lines.add("But:", it));
    }
    if diagnosis.causes.is_empty() && diagnosis.symptom.is_some() {
        lines.add(
            "Unknown:",
            if diagnosis.partial {
                "no change was found that explains it, in the part that was seen"
            } else {
                "no change was found that explains it"
            },
        );
    }
    repair.iter().for_each(|it| lines.repair(it));
    diagnosis.triggers.iter().for_each(|it| {
        lines.change(
            "Trigger:",
            it,
            "it replaced the pods, as any restart would have",
        )
    });
    diagnosis
        .later
        .iter()
        .for_each(|it| lines.change("Later:", it, "it came after the symptom began"));
    lines.recent(diagnosis.recent.iter().filter(|it| {
        diagnosis
            .causes
            .iter()
            .all(|cause| cause.change.event.revision != it.event.revision)
    }));
    diagnosis.branches.iter().for_each(|it| lines.branch(it));
    for other in &diagnosis.other_faults {
        lines.add("Other:", &format!("{}{}", key(&other.key), symptom(other)));
    }
    for change in &diagnosis.nearby {
        lines.change(
            "Nearby:",
            change,
            "it came before the symptom, and no rule links the two",
        );
    }
    lines.unseen(&diagnosis.unseen);
    lines.0
}

/// How an object that a manager has deleted comes back.
pub fn of_deleted(state: &ObjectState) -> String {
    if state.repair.is_none() && state.git.is_none() {
        return String::new();
    }

    let mut lines = Lines("\n".to_owned());
    state.repair.iter().for_each(|it| lines.repair(it));
    state.git.iter().for_each(|it| lines.git(it));
    lines.0
}

pub fn faults(faults: &Faults) -> String {
    let mut lines = Lines(format!(
        "Unhealthy at revision {}: {} of {} objects.\n",
        faults.revision, faults.unhealthy, faults.checked
    ));
    lines.recent(faults.recent.iter());
    lines.unseen(&faults.unseen);
    if faults.groups.len() > 1 {
        lines.0 += &roots(faults);
    }
    for group in &faults.groups {
        lines.0 += &format!("\n{}\n{}", escape(&key(&group.key)), text(&group.diagnosis));
        let mut names = Vec::from_iter(
            group
                .affected
                .iter()
                .take(MAX_AFFECTED)
                .map(|it| key(&it.key)),
        );
        names.extend(
            (group.affected.len() > MAX_AFFECTED)
                .then(|| format!("and {} more", group.affected.len() - MAX_AFFECTED)),
        );
        if !names.is_empty() {
            lines.add("Also:", &names.join(", "));
        }
    }
    lines.0
}

/// A line for every root.
fn roots(faults: &Faults) -> String {
    let row = |state: &HealthState, root: &Key, symptom: &Option<String>| {
        vec![
            state.text().to_owned(),
            key(root),
            symptom.clone().unwrap_or_default(),
        ]
    };
    let diagnosed = faults
        .groups
        .iter()
        .map(|group| match group.diagnosis.path.last() {
            Some(root) => row(&group.state, &root.key, &root.symptom),
            None => row(&group.state, &group.key, &group.diagnosis.symptom),
        });
    let others = faults
        .more_roots
        .iter()
        .map(|it| row(&it.state, &it.key, &it.symptom));
    let table = crate::output::table(
        &["HEALTH", "ROOT", "SYMPTOM"],
        diagnosed.chain(others).collect(),
    );
    let rest = match faults.more_roots.is_empty() {
        true => String::new(),
        false => format!(
            "The first {} are explained below. For another, name it.\n",
            faults.groups.len()
        ),
    };
    format!("\n{table}{rest}")
}

fn symptom(step: &PathStep) -> String {
    let since = since(step.since.as_ref());
    step.symptom
        .as_ref()
        .map(|it| format!(": {it}{since}"))
        .unwrap_or_default()
}

fn hop(step: &PathStep) -> String {
    let relation = step.relation.as_deref().unwrap_or_default();
    format!("→ {relation} {}{}", key(&step.key), symptom(step))
}

impl Lines {
    fn add(&mut self, label: &str, rest: &str) {
        self.0 += &format!("{label:<8} {}\n", escape(rest));
    }

    fn report(&mut self, pod: Option<&Key>, reason: Option<&str>, log: &[String]) {
        if let Some(reason) = reason {
            self.add(
                "Reason:",
                &(pod.map(|pod| key(pod) + ": ").unwrap_or_default() + reason),
            );
        }
        log.iter()
            .for_each(|it| self.add("Log:", &it[..it.floor_char_boundary(MAX_LOG_LINE_BYTES)]));
    }

    fn path(&mut self, path: &[PathStep]) {
        for (index, step) in path.iter().enumerate().skip(1) {
            self.add(if index == 1 { "Path:" } else { "" }, &hop(step));
        }
        if let Some(last) = path.iter().rfind(|it| it.reason.is_some()) {
            self.report(last.pod.as_ref(), last.reason.as_deref(), &last.log);
        }
    }

    fn branch(&mut self, steps: &[PathStep]) {
        for (index, step) in steps.iter().enumerate() {
            match index {
                0 => self.add("Branch:", &key(&step.key)),
                _ => self.add("", &hop(step)),
            }
        }
    }

    fn repair(&mut self, repair: &Repair) {
        let mut commands = repair.commands.iter();
        match (&repair.kind, commands.next()) {
            (RepairKind::Undo, Some(undo)) => self.add("Undo:", undo),
            (RepairKind::DryRun, Some(dry_run)) => {
                if !repair.reason.is_empty() {
                    self.add("Note:", &repair.reason);
                }
                self.add("Try:", &format!("{dry_run}  # untested"))
            }
            (RepairKind::Supply, _) => self.add("Missing:", &repair.reason),
            (_, first) => {
                self.add("Stale:", &repair.reason);
                first.iter().for_each(|it| self.add("Restart:", it));
            }
        }
        commands.for_each(|it| self.add("Then:", it));
    }

    fn git(&mut self, git: &GitRepair) {
        if let Some(warning) = &git.warning {
            self.add("Warning:", warning);
        }
        self.add("In git:", &git.step);
        if let Some(undo) = &git.afterwards {
            let purpose = "returns what git cannot: data, addresses and generated Secrets";
            self.add("Afterwards:", &format!("{undo}  # {purpose}"));
        }
    }

    fn change(&mut self, label: &str, link: &Link, evidence: &str) {
        let event = &link.event;
        self.add(
            label,
            &format!(
                "revision {} at {}, {}: {evidence}",
                event.revision,
                event.when(),
                actor(&event.actor)
            ),
        );
        let fields = link
            .change
            .as_ref()
            .map(|it| format!(" {}", changes(it, link.diff.as_deref().unwrap_or_default())));
        self.add(
            "",
            &(subject(event, link.key.as_ref()) + &fields.unwrap_or_default()),
        );
        if let Some(managed) = &link.managed {
            self.add("", &format!("for {}", managed.text));
        }
    }

    fn recent<'a>(&mut self, links: impl Iterator<Item = &'a Link>) {
        links.for_each(|it| {
            self.change(
                "Recent:",
                it,
                "it may matter if there is a fault that no status shows",
            )
        });
    }

    fn unseen(&mut self, unseen: &[Unseen]) {
        unseen::sentences(unseen)
            .iter()
            .for_each(|it| self.add("Note:", it));
    }
}

fn since(start: Option<&Point>) -> String {
    start
        .map(|it| format!(", since {}", point(it)))
        .unwrap_or_default()
}

fn point(point: &Point) -> String {
    format!("{} (revision {})", point.when(), point.revision)
}
