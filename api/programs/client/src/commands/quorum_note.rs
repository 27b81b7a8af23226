//! The lines of `reckon status` on the majority, the links between the servers, and what the cluster can lose.

use std::collections::BTreeMap;

use protocol::Resilience;

use super::quorum::{Liveness, Majority, Quorum, View};
use crate::output::escape;

const NO_MAJORITY: &str =
    "No majority of the servers is reachable: writes fail until quorum is restored.";
const RECOVERY_ADVICE: &str = "\
Start the missing servers, or repair the network between them. If a majority is lost for good, stop the remaining servers and run \
'reckon server --inspect --data-dir DIR' on each.
Then follow docs/operate/recovery.md, which is installed as /usr/share/doc/reckon/operate/recovery.md.";
pub(super) const TROUBLESHOOTING: &str = "docs/operate/troubleshooting.md";
pub const WHY_UNKNOWN: &str =
    "a server has just started or been elected, or is out of reach or low on disk space";
pub const LINK_REMEDY: &str =
    "check the firewalls and routes between them, and their logs for a rejected certificate";

/// Such as `a, b or c`.
pub(super) fn list(names: &[impl AsRef<str>], conjunction: &str) -> String {
    let names = Vec::from_iter(names.iter().map(|it| escape(it.as_ref())));
    match names.split_last() {
        Some((last, rest)) if !rest.is_empty() => {
            format!("{} {conjunction} {last}", rest.join(", "))
        }
        _ => names.concat(),
    }
}

/// One clause for each server that has broken links, such as `a cannot reach b or c`.
pub fn broken_links(resilience: &Resilience) -> Vec<String> {
    let mut unreached: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for link in &resilience.broken_links {
        unreached.entry(&link.from).or_default().push(&link.to);
    }
    let clauses = unreached.iter().map(|(from, to)| cannot_reach(from, to));
    clauses.collect()
}

fn cannot_reach(from: &str, to: &[impl AsRef<str>]) -> String {
    format!("{} cannot reach {}", escape(from), list(to, "or"))
}

/// A clause such as `writes would stop without a or b`.
pub fn would_stop(voters: &[String]) -> String {
    format!("writes would stop without {}", list(voters, "or"))
}

/// One clause for each running voter that would not store a new entry.
pub fn not_counted(resilience: &Resilience) -> Vec<String> {
    let voters = resilience.not_counted.iter();
    let clauses = voters.map(|it| {
        format!(
            "{} does not count, because {}",
            escape(&it.name),
            escape(&it.message)
        )
    });
    clauses.collect()
}

/// The paragraphs that follow the table.
pub(super) fn notes(quorum: &Quorum) -> Vec<String> {
    let mut notes = majority(quorum);
    // A mirror is one server, and its source does not depend on it.
    if quorum.source.mirror.is_none() {
        notes.extend(quorum.resilience().map(losses));
    }
    notes.extend(links(quorum, quorum.view));
    notes.extend(out_of_reach(quorum));
    notes
}

fn majority(quorum: &Quorum) -> Vec<String> {
    let source = escape(&quorum.source.name);
    let unanswered = Vec::from_iter(quorum.unanswered_voters().into_iter().map(|it| &it.name));
    match quorum.majority {
        Majority::Confirmed => Vec::new(),
        Majority::Electing => vec![format!(
            "No leader: writes fail until a majority of the servers elects one. If this lasts, see {TROUBLESHOOTING}."
        )],
        Majority::Unknown => vec![format!(
            "Whether the cluster takes writes is unknown: {source} cannot confirm a leader. Run 'reckon status' on the other servers."
        )],
        Majority::Lost if unanswered.len() * 2 > quorum.voters() => vec![
            format!(
                "{NO_MAJORITY}\nThis is the view of {source}. If {} are running, they may have a majority of their own: check them first.",
                list(&unanswered, "and")
            ),
            RECOVERY_ADVICE.to_owned(),
        ],
        Majority::Lost => vec![NO_MAJORITY.to_owned(), RECOVERY_ADVICE.to_owned()],
    }
}

fn losses(resilience: &Resilience) -> String {
    let Resilience {
        can_lose,
        cannot_lose,
        unknown,
        ..
    } = resilience;
    let mut lines = Vec::new();
    if !can_lose.is_empty() {
        lines.push(format!("The cluster can lose {}.", list(can_lose, "or")));
    }
    if !cannot_lose.is_empty() {
        let names = list(cannot_lose, "or");
        lines.push(format!(
            "The cluster cannot lose {names}: writes would stop."
        ));
    }
    if !unknown.is_empty() {
        let names = list(unknown, "or");
        lines.push(format!(
            "Whether the cluster can lose {names} is unknown: {WHY_UNKNOWN}."
        ));
    }
    lines.extend(not_counted(resilience).iter().map(|it| format!("{it}.")));
    lines.join("\n")
}

fn links(quorum: &Quorum, view: View) -> Vec<String> {
    let mut notes = Vec::new();
    let mut broken = broken_links(view.resilience);
    let mut unreached = Vec::new();
    for name in &view.resilience.down {
        let shown = escape(name);
        match quorum.liveness(name) {
            Liveness::Down if quorum.has_answered(name) => notes.push(format!(
                "{shown} is running, but no other server reaches it: {LINK_REMEDY}."
            )),
            Liveness::Down => notes.push(format!(
                "{shown} is down: neither this command nor any server reaches it. Start it, repair its network, or replace it."
            )),
            Liveness::Unknown => unreached.push(name),
            Liveness::Up => {}
        }
    }
    if !unreached.is_empty() {
        broken.push(cannot_reach(view.server, &unreached));
    }
    if !broken.is_empty() {
        notes.push(format!(
            "Broken links: {}. If those servers are running, {LINK_REMEDY}.",
            broken.join("; ")
        ));
    }
    notes
}

fn out_of_reach(quorum: &Quorum) -> Option<String> {
    let members = quorum.source.members.iter().map(|it| &it.name);
    let unanswered = members.filter(|it| !quorum.has_answered(it));
    let running = Vec::from_iter(unanswered.filter(|it| quorum.liveness(it) == Liveness::Up));
    (!running.is_empty()).then(|| {
        format!(
            "This command cannot reach {}, but the servers can. Unless that is intended, check the kubeconfig's addresses, and the \
             firewalls and routes from this machine.",
            list(&running, "or")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::message;
    use protocol::Status;
    use serde_json::{Value, json};

    /// A status in term 2 that names the leader `a`. `members` has a letter for `a`, `b` and so on: `y` answers this leader, `n` does not,
    /// `l` is a learner that does not, and `-` is a voter as a follower lists it.
    fn server(name: &str, members: &str, fields: Value) -> Status {
        let members = ('a'..).zip(members.chars()).map(|(name, letter)| {
            let answers = (letter != '-').then_some(letter == 'y');
            json!({"name": name, "voter": letter != 'l', "answers": answers})
        });
        let mut status =
            json!({"name": name, "term": 2, "leader": "a", "members": Vec::from_iter(members)});
        for (field, value) in fields.as_object().unwrap() {
            status[field] = value.clone();
        }
        message(status)
    }

    /// `can lose|cannot lose|unknown|up|down|broken links`, where each letter is a name.
    fn report(columns: &str) -> Value {
        let columns = Vec::from_iter(columns.split('|'));
        let names = |column: usize| Vec::from_iter(columns[column].chars());
        let links = columns[5].split(' ').filter_map(|it| it.split_once('>'));
        let links = Vec::from_iter(links.map(|(from, to)| json!({"from": from, "to": to})));
        json!({"resilience": {
            "canLose": names(0), "cannotLose": names(1), "unknown": names(2), "up": names(3), "down": names(4), "brokenLinks": links,
        }})
    }

    fn without_majority(mut fields: Value) -> Value {
        fields["majorityLost"] = json!(true);
        fields
    }

    /// Each line must begin with the expected text.
    #[track_caller]
    fn check(case: &str, statuses: &[Status], expected: &[&str]) {
        let text = notes(&Quorum::of(statuses.iter()).unwrap()).join("\n");
        let mut pairs = text.lines().zip(expected);
        let is_right = pairs.all(|(line, start)| line.starts_with(start));
        assert!(
            is_right && text.lines().count() == expected.len(),
            "{case}:\n{text}"
        );
    }

    const ANY: &str = "The cluster can lose a, b or c.";
    const ADVICE: [&str; 2] = [
        "Start the missing servers",
        "Then follow docs/operate/recovery.md",
    ];

    #[test]
    fn the_servers_reports_decide() {
        let healthy = || report("abc|||abc||");
        let alone = || without_majority(report("|abc||c|ab|"));
        let without_c = || report("c|ab||ab|c|");
        #[rustfmt::skip]
        let rows: [(&str, Vec<Status>, &[&str]); 13] = [
            ("healthy", vec![server("a", "yyy", healthy()), server("b", "---", healthy()), server("c", "---", healthy())], &[ANY]),
            ("only the leader is in reach", vec![server("a", "yyy", healthy())], &[ANY, "This command cannot reach b or c, but"]),
            ("only a follower is in reach", vec![server("b", "---", healthy())], &[ANY, "This command cannot reach a or c, but"]),
            ("one of two voters has moved", vec![server("a", "yy", report("|ab||ab||"))],
             &["The cluster cannot lose a or b: writes would stop.", "This command cannot reach b, but"]),
            ("a server is down", vec![server("a", "yyn", without_c()), server("b", "---", without_c())],
             &["The cluster can lose c.", "The cluster cannot lose a or b:", "c is down:"]),
            ("a server is cut off", vec![server("a", "yyn", without_c()), server("b", "---", without_c()), server("c", "---", alone())],
             &["The cluster can lose c.", "The cluster cannot lose a or b:", "c is running, but no other server reaches it"]),
            ("the followers are cut from each other",
             vec![server("a", "yyy", report("bc|a||abc||b>c c>b")), server("b", "---", report("c|a|b|abc||b>c")), server("c", "---", report("b|a|c|abc||c>b"))],
             &["The cluster can lose b or c.", "The cluster cannot lose a:", "Broken links: b cannot reach c; c cannot reach b."]),
            ("a follower knows more than the leader",
             vec![server("a", "yyn", report("c|b|a|abc||a>c")), server("b", "---", report("ac|b||abc||a>c c>a")), server("c", "---", without_majority(report("a|b|c|abc||c>a")))],
             &["The cluster can lose a or c.", "The cluster cannot lose b:", "Broken links: a cannot reach c; c cannot reach a."]),
            ("just after an election", vec![server("a", "yyy", report("||abc|abc||")), server("b", "---", report("a||bc|abc||")), server("c", "---", report("a||bc|abc||"))],
             &["The cluster can lose a.", "Whether the cluster can lose b or c is unknown"]),
            ("only a server that has lost the leader is in reach", vec![server("c", "---", without_majority(report("a|b|c|abc||c>a")))],
             &["Whether the cluster takes writes is unknown: c cannot", "Broken links: c cannot reach a.", "This command cannot reach a or b, but"]),
            ("the last server", vec![server("c", "---", alone())],
             &[NO_MAJORITY, "This is the view of c. If a and b are running", ADVICE[0], ADVICE[1], "Broken links: c cannot reach a or b."]),
            ("the leader notices before its report does", vec![server("a", "ynn", healthy())],
             &[NO_MAJORITY, "This is the view of a.", ADVICE[0], ADVICE[1]]),
            ("a mirror", vec![server("a", "y", json!({"mirror": {}, "resilience": {"cannotLose": ["a"]}}))], &[]),
        ];
        for (case, statuses, expected) in rows {
            check(case, &statuses, expected);
        }
    }

    #[test]
    fn a_voter_that_does_not_count_is_named() {
        let mut with_reason = report("c|ab||abc||");
        with_reason["resilience"]["notCounted"] =
            json!([{"name": "c", "message": "its disk is full"}]);
        let statuses = [
            server("a", "yyy", with_reason.clone()),
            server("b", "---", with_reason.clone()),
            server("c", "---", with_reason),
        ];
        let lines = [
            "The cluster can lose c.",
            "The cluster cannot lose a or b:",
            "c does not count, because its disk is full.",
        ];
        check("a full disk", &statuses, &lines);
    }

    #[test]
    fn the_majority_follows_from_the_statuses() {
        let plain = || json!({});
        let lost = || json!({"majorityLost": true});
        let no_leader = || json!({"leader": null});
        #[rustfmt::skip]
        let rows = [
            ("only the leader is in reach", vec![server("a", "yyy", plain())], Majority::Confirmed),
            ("only a follower is in reach", vec![server("b", "---", plain())], Majority::Confirmed),
            ("a learner does not count", vec![server("a", "yl", plain())], Majority::Confirmed),
            ("one of two voters is silent", vec![server("a", "yn", plain())], Majority::Lost),
            ("a follower names a dead leader", vec![server("b", "---", lost())], Majority::Lost),
            ("two servers have no majority", vec![server("b", "---", lost()), server("c", "---", lost())], Majority::Lost),
            ("one follower is cut off", vec![server("b", "---", plain()), server("c", "---", lost())], Majority::Confirmed),
            ("an election", vec![server("b", "---", no_leader()), server("c", "---", no_leader())], Majority::Electing),
            ("a deposed leader", vec![server("a", "ynn", plain()), server("b", "---", json!({"term": 3, "leader": "c"}))], Majority::Confirmed),
            ("another history has a higher term", vec![server("a", "yyn", plain()), server("b", "---", plain()), server("c", "---", json!({"term": 9, "leader": null}))], Majority::Confirmed),
        ];
        for (case, statuses, expected) in rows {
            assert_eq!(
                Quorum::of(statuses.iter()).unwrap().majority,
                expected,
                "{case}"
            );
        }

        check(
            "an election",
            &[server("b", "---", no_leader())],
            &["No leader:"],
        );
        let both = [server("b", "---", lost()), server("c", "---", lost())];
        check("no majority", &both, &[NO_MAJORITY, ADVICE[0], ADVICE[1]]);
    }
}
