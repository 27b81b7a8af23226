//! The first lines of `reckon why`, and its answer for a namespace or the cluster.

use protocol::{Certainty, Diagnosis, Faults, Key, Link, PathStep, Point, Unseen};

use crate::commands::event_text::{actor, changes, key, subject};
use crate::commands::unseen;
use crate::output::escape;

const MAX_LOG_LINE_BYTES: usize = 300;
const MAX_AFFECTED: usize = 8;

#[derive(Default)]
struct Lines(String);

pub fn text(diagnosis: &Diagnosis) -> String {
    let mut lines = Lines::default();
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
        cause.undo.iter().for_each(|it| lines.add("Undo:", it));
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
    diagnosis
        .triggers
        .iter()
        .for_each(|it| lines.change("Trigger:", it, "it replaced the pods"));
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
    lines.unseen(&diagnosis.unseen);
    lines.0
}

pub fn faults(faults: &Faults) -> String {
    let mut lines = Lines(format!(
        "Unhealthy at revision {}: {} of {} objects.\n",
        faults.revision, faults.unhealthy, faults.checked
    ));
    lines.recent(faults.recent.iter());
    lines.unseen(&faults.unseen);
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

impl Lines {
    fn add(&mut self, label: &str, rest: &str) {
        self.0 += &format!("{label:<9}{}\n", escape(rest));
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
            let symptom = step
                .symptom
                .as_ref()
                .map(|it| format!(": {it}{}", since(step.since.as_ref())))
                .unwrap_or_default();
            self.add(
                if index == 1 { "Path:" } else { "" },
                &format!(
                    "→ {} {}{symptom}",
                    step.relation.as_deref().unwrap_or_default(),
                    key(&step.key)
                ),
            );
        }
        if let Some(last) = path.iter().rfind(|it| it.reason.is_some()) {
            self.report(last.pod.as_ref(), last.reason.as_deref(), &last.log);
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
    }

    fn recent<'a>(&mut self, links: impl Iterator<Item = &'a Link>) {
        links.for_each(|it| {
            self.change(
                "Suspect:",
                it,
                "a recent change, if there is a fault that no status shows",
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
