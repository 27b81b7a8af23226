//! The first lines of `reckon why`, and its answer for a namespace or the cluster.

use protocol::{
    Certainty, Culprit, Diagnosis, Faults, HealthState, Key, Link, ObjectState, PathStep, Point,
    Unseen,
};

use super::changes::Table;
use super::lines::{Lines, Rank, line, some_of};
use crate::commands::event_text::{actor, changes, key, subject};
use crate::commands::scope::Scope;
use crate::commands::unseen;
use crate::output::escape;

const MAX_LOG_LINE_BYTES: usize = 300;
const MAX_AFFECTED: usize = 8;
/// Of the answer for one root.
const MAX_LINES: usize = 25;
/// The rows of the table that go before the less important labelled lines.
const FIRST_ROWS: usize = 4;
/// The other changes of a cause's operation that get a line.
pub(super) const MAX_TOGETHER: usize = 2;
/// Of a longer path, only this many steps at each end are shown.
const STEPS_AT_EACH_END: usize = 2;

/// What the command prints around a diagnosis.
#[derive(Default)]
pub struct Frame<'a> {
    /// The lines that count against the bound, such as a title.
    pub lines: usize,
    /// It comes before the table.
    pub middle: &'a str,
}

pub fn text(diagnosis: &Diagnosis, frame: &Frame) -> String {
    let mut lines = Lines::default();
    lines.symptom(diagnosis);
    lines.path(&diagnosis.path);
    lines.first_cause(diagnosis);
    lines.surroundings(diagnosis);

    let table = Table::of(diagnosis);
    let more = more(diagnosis, &table);
    let room = MAX_LINES.saturating_sub(frame.lines + more.lines().count());
    lines.fit(room.saturating_sub(table.lines(FIRST_ROWS)));

    let table = table.text(room.saturating_sub(lines.count()));
    [&lines.text(), frame.middle, &table, &more].concat()
}

/// The command for the changes that the answer lacks. Empty for a healthy object without recent changes.
fn more(diagnosis: &Diagnosis, table: &Table) -> String {
    if diagnosis.symptom.is_none() && table.first_revision().is_none() {
        return String::new();
    }

    more_since(diagnosis.changes_since)
}

fn more_since(revision: Option<u64>) -> String {
    let command = revision.map(|it| format!("reckon history -A --since {}", it.max(1)));
    command.map_or_default(|it| line("More:", &it))
}

/// How an object that a manager has deleted comes back.
pub fn of_deleted(state: &ObjectState) -> String {
    if state.repair.is_none() && state.git.is_none() {
        return String::new();
    }

    let mut lines = Lines::default();
    state.repair.iter().for_each(|it| lines.repair(it));
    state.git.iter().for_each(|it| lines.git(it));
    format!("\n{}", lines.text())
}

/// `scope` is None if only the objects that some changes affect were checked.
pub fn faults(faults: &Faults, scope: Option<&Scope>) -> String {
    let scope = scope.map_or_default(|it| format!(" {it}"));
    let mut answer = format!(
        "Unhealthy at revision {}: {} of {} objects{scope}.\n",
        faults.revision, faults.unhealthy, faults.checked
    );
    let mut notes = Lines::default();
    notes.unseen(&faults.unseen);
    answer += &notes.text();

    let recent = Table::without_onset(&faults.recent);
    answer += &recent.text(MAX_LINES);
    answer += &more_since(recent.first_revision());

    if faults.groups.len() > 1 {
        answer += &roots(faults);
    }
    for group in &faults.groups {
        let also = affected(&group.affected);
        let frame = Frame {
            // The first line of the answer, a blank line and the title.
            lines: 3 + also.lines().count(),
            middle: &also,
        };
        let title = escape(&key(&group.key));
        answer += &format!("\n{title}\n{}", text(&group.diagnosis, &frame));
    }
    answer
}

fn affected(steps: &[PathStep]) -> String {
    if steps.is_empty() {
        return String::new();
    }

    line(
        "Also:",
        &some_of(steps.iter().map(|it| &it.key), MAX_AFFECTED),
    )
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
    let rest = if faults.more_roots.is_empty() {
        String::new()
    } else {
        format!(
            "The first {} are explained below. For another, name it.\n",
            faults.groups.len()
        )
    };
    format!("\n{table}{rest}")
}

pub(super) fn symptom(step: &PathStep) -> String {
    let since = since(step.since.as_ref());
    step.symptom
        .as_ref()
        .map_or_default(|it| format!(": {it}{since}"))
}

fn hop(step: &PathStep) -> String {
    let relation = step.relation.as_deref().unwrap_or_default();
    format!("→ {relation} {}{}", key(&step.key), symptom(step))
}

impl Lines {
    fn symptom(&mut self, diagnosis: &Diagnosis) {
        if !diagnosis.state.text().is_empty() {
            self.add("Health:", diagnosis.state.text());
        }

        let mut symptom = diagnosis.symptom.as_deref().unwrap_or("none").to_owned();
        symptom += &since(diagnosis.since.as_ref());
        if diagnosis.since_or_earlier && diagnosis.since.is_some() {
            symptom += " or earlier";
        }
        if let Some(onset) = &diagnosis.onset {
            symptom += &format!(", after another symptom at {}", point(onset));
        }
        self.add("Symptom:", &symptom);

        if let Some(outage) = &diagnosis.last_outage
            && let Some(to) = &outage.to
        {
            let period = format!("from {} to {}", point(&outage.from), point(to));
            let text = format!("{}, {period}; explain it with --at", outage.symptom);
            self.add("Earlier:", &text);
        }

        let reason = diagnosis.reason.as_deref();
        self.report(diagnosis.pod.as_ref(), reason, &diagnosis.log);
        if let Some(why) = &diagnosis.no_log {
            self.add_ranked(2, "No log:", why);
        }
    }

    fn report(&mut self, pod: Option<&Key>, reason: Option<&str>, log: &[String]) {
        if let Some(reason) = reason {
            let pod = pod.map_or_default(|pod| key(pod) + ": ");
            self.add("Reason:", &(pod + reason));
        }

        // The last lines of a log say the most.
        for (index, line) in log.iter().enumerate() {
            let shortened = &line[..line.floor_char_boundary(MAX_LOG_LINE_BYTES)];
            self.add_ranked(log.len() - index, "Log:", shortened);
        }
    }

    fn path(&mut self, path: &[PathStep]) {
        let steps = path.get(1..).unwrap_or_default();
        let mut hops = Vec::from_iter(steps.iter().map(hop));
        if hops.len() > 2 * STEPS_AT_EACH_END + 1 {
            let middle = STEPS_AT_EACH_END..hops.len() - STEPS_AT_EACH_END;
            let gap = format!("→ {} more steps", middle.len());
            hops.splice(middle, [gap]);
        }
        for (index, hop) in hops.iter().enumerate() {
            self.add(if index == 0 { "Path:" } else { "" }, hop);
        }

        if let Some(last) = path.iter().rfind(|it| it.reason.is_some()) {
            self.report(last.pod.as_ref(), last.reason.as_deref(), &last.log);
        }
    }

    fn first_cause(&mut self, diagnosis: &Diagnosis) {
        let Some(cause) = diagnosis.causes.first() else {
            if diagnosis.symptom.is_some() {
                let mut text = "no change was found that explains it".to_owned();
                if diagnosis.partial {
                    text += ", in the part that was seen";
                }
                self.add("Unknown:", &text);
            }
            self.advice(diagnosis);
            return;
        };

        let label = match cause.certainty {
            Certainty::Recorded => "Cause:",
            _ => "Suspect:",
        };
        self.change(0, label, &cause.change, &cause.evidence);
        self.operation(cause, diagnosis);
        self.advice(diagnosis);
        for (index, caveat) in cause.caveats.iter().enumerate() {
            self.add_ranked(index, "But:", caveat);
        }
    }

    fn operation(&mut self, cause: &Culprit, diagnosis: &Diagnosis) {
        for link in cause.together.iter().take(MAX_TOGETHER) {
            self.go_on(&what_changed(link));
        }
        let Some(operation) = &cause.operation else {
            return;
        };

        let mut commands = diagnosis.repair.iter().flat_map(|it| &it.commands);
        let mut text = format!("as a part of {}", operation.text);
        if !commands.any(|it| it.contains(&operation.id)) {
            text += &format!(", whose id is {}", operation.id);
        }
        self.go_on(&text);
    }

    fn surroundings(&mut self, diagnosis: &Diagnosis) {
        for (index, trigger) in diagnosis.triggers.iter().enumerate() {
            let evidence = "it replaced the pods, as any restart would have";
            self.change(3 + 3 * index, "Trigger:", trigger, evidence);
        }

        for (index, branch) in diagnosis.branches.iter().enumerate() {
            if let [start, steps @ ..] = &branch[..] {
                self.add_ranked(2 + index, "Branch:", &key(&start.key));
                steps.iter().for_each(|it| self.go_on(&hop(it)));
            }
        }

        for (index, other) in diagnosis.other_faults.iter().enumerate() {
            self.add_ranked(3 + index, "Other:", &(key(&other.key) + &symptom(other)));
        }
        self.server_events(diagnosis);
        self.unseen(&diagnosis.unseen);
    }

    fn server_events(&mut self, diagnosis: &Diagnosis) {
        for (index, event) in diagnosis.server_events.iter().enumerate() {
            let text = format!("{}: {}", point(&event.at), event.text);
            self.add_ranked(3 + index, "Servers:", &text);
        }
        if diagnosis.more_server_events {
            self.go_on("and others, which 'reckon history -A' lists");
        }
    }

    fn change(&mut self, rank: Rank, label: &str, link: &Link, evidence: &str) {
        let event = &link.event;
        let (revision, time, actor) = (event.revision, event.when(), actor(&event.actor));
        let text = format!("revision {revision} at {time}, {actor}: {evidence}");
        self.add_ranked(rank, label, &text);

        self.go_on(&what_changed(link));
        if let Some(managed) = &link.managed {
            self.go_on(&format!("for {}", managed.text));
        }
    }

    fn unseen(&mut self, unseen: &[Unseen]) {
        unseen::sentences(unseen)
            .iter()
            .for_each(|it| self.add("Note:", it));
    }
}

/// The object, and what happened to it.
fn what_changed(link: &Link) -> String {
    let diff = link.diff.as_deref().unwrap_or_default();
    let fields = link
        .change
        .as_ref()
        .map(|it| format!(" {}", changes(it, diff)));
    subject(&link.event, link.key.as_ref()) + &fields.unwrap_or_default()
}

fn since(start: Option<&Point>) -> String {
    start.map_or_default(|it| format!(", since {}", point(it)))
}

fn point(point: &Point) -> String {
    format!("{} (revision {})", point.when(), point.revision)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::commands::message;

    fn change(revision: u64) -> Value {
        let key = json!({"resource": "configmaps", "namespace": "shop", "name": "web"});
        json!({"revision": revision, "time": "T", "actor": {"kind": "user", "name": "ann"}, "key": key, "change": "created"})
    }

    fn suspect(revision: u64) -> Value {
        json!({"certainty": "suspect", "evidence": "it came before", "change": change(revision)})
    }

    #[test]
    fn one_table_has_the_other_changes_in_order_with_the_onset() {
        let mut synced = change(41);
        synced["managed"] = json!({"text": "Argo CD's Application argocd/shop"});
        let diagnosis = json!({
            "state": "failed", "symptom": "down", "since": {"revision": 30, "time": "T"}, "changesSince": 7,
            "causes": [suspect(20), suspect(12)], "nearby": [change(25), change(20), change(12)], "later": [synced],
        });
        let expected = "\
Health:  failed
Symptom: down, since T (revision 30)
Suspect: revision 20 at T, ann: it came before
         configmaps/shop/web created
REVISION   TIME   ACTOR     OBJECT                CHANGE
12         T      ann       configmaps/shop/web   created
25         T      ann       configmaps/shop/web   created
30         T      ← onset
41         T      ann       configmaps/shop/web   created
    41: Argo CD's Application argocd/shop
More:    reckon history -A --since 7
";
        assert_eq!(text(&message(diagnosis), &Frame::default()), expected);
    }

    #[test]
    fn an_operation_is_one_cause_with_all_that_its_undo_does() {
        let key = |name: &str| json!({"resource": "secrets", "namespace": "shop", "name": name});
        let mut cause = suspect(20);
        cause["together"] = json!([{"revision": 21, "key": key("login"), "change": "deleted"}]);
        cause["operation"] = json!({"text": "Helm upgrade web v2", "id": "1-2"});
        let also = json!([{"key": key("login"), "change": "created"}, {"key": key("new"), "change": "deleted"}]);
        let mut record = change(19);
        record["helmRecord"] = json!(true);
        let diagnosis = json!({
            "symptom": "down", "causes": [cause], "nearby": [record], "later": [change(21)], "ownLater": [21],
            "repair": {"kind": "undo", "commands": ["reckon undo --id 1-2"], "also": also},
        });
        let expected = "\
Symptom: down
Suspect: revision 20 at T, ann: it came before
         configmaps/shop/web created
         secrets/shop/login deleted
         as a part of Helm upgrade web v2
Undo:    reckon undo --id 1-2
         it also deletes secrets/shop/new
         it also brings back secrets/shop/login
";
        assert_eq!(text(&message(diagnosis), &Frame::default()), expected);
    }

    #[test]
    fn missing_does_not_repeat_the_reason() {
        for (needed, is_shown) in [("it has no node", false), ("a Secret", true)] {
            let repair =
                json!({"kind": "supply", "reason": format!("web has never worked: {needed}")});
            let diagnosis =
                json!({"symptom": "down", "reason": "it has no node", "repair": repair});
            let answer = text(&message(diagnosis), &Frame::default());
            assert_eq!(answer.contains("Missing:"), is_shown, "{answer}");
        }
    }

    #[test]
    fn the_failing_objects_later_changes_need_no_room() {
        let diagnosis = json!({
            "symptom": "down", "since": {"revision": 50, "time": "T"}, "onset": {"revision": 30, "time": "T"},
            "nearby": [change(25)], "later": [change(42), change(41), change(40)], "ownLater": [41, 40],
        });
        let frame = Frame {
            lines: MAX_LINES,
            middle: "",
        };
        let expected = "\
Symptom: down, since T (revision 50), after another symptom at T (revision 30)
Unknown: no change was found that explains it
REVISION   TIME   ACTOR     OBJECT                CHANGE
30         T      ← onset
40         T      ann       configmaps/shop/web   created
41         T      ann       configmaps/shop/web   created
";
        assert_eq!(text(&message(diagnosis), &frame), expected);
    }

    #[test]
    fn server_events_stand_beside_the_outage() {
        let event = |revision: u64, text: &str| json!({"at": {"revision": revision, "time": "T"}, "text": text});
        let diagnosis = json!({
            "state": "failed", "symptom": "down", "moreServerEvents": true,
            "serverEvents": [event(28, "new leader: b, in term 2"), event(31, "server unreachable: a")],
        });
        let expected = "\
Unknown: no change was found that explains it
Servers: T (revision 28): new leader: b, in term 2
Servers: T (revision 31): server unreachable: a
         and others, which 'reckon history -A' lists
";
        let answer = text(&message(diagnosis), &Frame::default());
        assert!(answer.contains(expected), "{answer}");
    }

    #[test]
    fn the_longest_answer_fits_and_keeps_its_repair_and_its_notes() {
        let step = json!({"key": {"resource": "pods", "name": "a"}, "symptom": "down", "reason": "it crashed", "log": vec!["root"; 5]});
        let changes = |first: u64| Value::from_iter((first..first + 5).map(change));
        let diagnosis = json!({
            "state": "failed", "symptom": "down", "since": {"revision": 90, "time": "T"}, "changesSince": 2, "reason": "it is not ready", "log": vec!["own"; 5],
            "path": vec![&step; 24], "branches": vec![[&step; 3]; 8], "otherFaults": vec![&step; 8],
            "causes": [suspect(1), suspect(2), suspect(3)], "triggers": changes(10), "nearby": changes(20), "later": changes(100),
            "repair": {"kind": "dryRun", "commands": ["reckon undo 1 --dry-run"]}, "unseen": [{"reason": "rights", "what": "nodes"}],
        });
        let groups = json!({"groups": [{"diagnosis": diagnosis, "affected": [step]}]});
        let answer = faults(&message(groups), None);

        assert!(answer.lines().count() <= MAX_LINES, "{answer}");
        for part in [
            "→ 19 more steps",
            "\nTry: ",
            "for lack of rights",
            "more lines are only in -o json",
            "\n2 ",
            "\n3 ",
        ] {
            assert!(answer.contains(part), "{part}: {answer}");
        }
        assert!(
            answer.ends_with("More:    reckon history -A --since 2\n"),
            "{answer}"
        );
    }
}
