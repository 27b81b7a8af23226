//! `reckon status`: asks each server for its own status, so that a partition between servers does not hide any of them.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::Result;
use protocol::{Peer, Received, RecoveryStatus, RecoveryWarning, Resilience, Status};
use serde::{Serialize, Serializer};
use serde_json::json;

use super::node_note::Nodes;
use super::quorum::{Liveness, Majority, Quorum};
use super::{mirror_note, quorum_note, retention};
use crate::connection::Connection;
use crate::output::{self, table};
use crate::rest::{RequestError, members};

const COLUMNS: [&str; 8] = [
    "NAME", "ROLE", "TERM", "REVISION", "APPLIED", "DIGEST", "VERSION", "COMMIT",
];

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon status
  reckon status -o json
  reckon status --kubeconfig /srv/reckon/admin.kubeconfig

Queries every member, including those that the kubeconfig does not list. The exit code is non-zero if no server responds. Servers at \
the same revision must have the same digest.")]
pub struct Args {
    #[command(flatten)]
    connection: Connection,
}

/// The command's output.
#[derive(Serialize)]
struct Summary {
    leader: Option<String>,
    term: Option<u64>,
    majority: bool,
    /// Absent without a majority.
    #[serde(skip_serializing_if = "Option::is_none")]
    resilience: Option<Resilience>,
    /// The members that answer this command or are out of its reach, and do not answer the leader.
    silent: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    nodes: Option<Nodes>,
    members: Vec<Report>,
    #[serde(skip_serializing_if = "Option::is_none")]
    recovery: Option<RecoveryStatus>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Report {
    Answered(#[serde(serialize_with = "without_members")] Box<Received<Status>>),
    Failed(Failure),
}

/// A server that gave no status.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Failure {
    name: String,
    url: String,
    error: String,
    rejected: bool,
    in_kubeconfig: bool,
}

impl Report {
    fn name(&self) -> &str {
        match self {
            Self::Answered(status) => &status.name,
            Self::Failed(failure) => &failure.name,
        }
    }

    fn status(&self) -> Option<&Status> {
        match self {
            Self::Answered(status) => Some(status),
            Self::Failed(_) => None,
        }
    }
}

/// The summary lists the members itself.
fn without_members<S: Serializer>(status: &Received<Status>, to: S) -> Result<S::Ok, S::Error> {
    let mut json = json!(status);
    if let Some(fields) = json.as_object_mut() {
        fields.shift_remove("members");
    }
    json.serialize(to)
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let discovered = members::discover(&args.connection.client()?).await?;
    let nodes = Nodes::read(&discovered).await;
    let answered = discovered.iter().any(|member| member.status.is_ok());
    let mut members = Vec::from_iter(discovered.into_iter().map(|member| match member.status {
        Ok(status) => Report::Answered(Box::new(status)),
        Err(failure) => Report::Failed(Failure {
            url: member.server.url().to_owned(),
            name: member.server.name,
            error: failure.to_string(),
            rejected: matches!(failure, RequestError::Rejected { .. }),
            in_kubeconfig: member.in_kubeconfig,
        }),
    }));
    members.sort_by(|one, other| one.name().cmp(other.name()));
    let mut status = summary(members);
    status.nodes = nodes;
    output::print(args.connection.output, &status, || text(&status))?;
    Ok(if answered {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn quorum(members: &[Report]) -> Option<Quorum<'_>> {
    Quorum::of(members.iter().filter_map(Report::status))
}

/// The servers name the leader and the members. The kubeconfig may name former members, and lack new ones.
fn summary(members: Vec<Report>) -> Summary {
    let quorum = quorum(&members);
    let source = quorum.as_ref().map(|it| it.source);
    let leader = source.and_then(|it| it.leader.clone());
    let silent = source
        .into_iter()
        .flat_map(|it| &it.members)
        .filter(|peer| peer.answers == Some(false) && !is_unreachable(&members, peer))
        .map(|peer| peer.name.clone())
        .collect();
    let majority = quorum.as_ref().is_some_and(|it| match it.majority {
        Majority::Confirmed => true,
        Majority::Electing => it.has_majority_answered(),
        Majority::Lost | Majority::Unknown => false,
    });
    Summary {
        recovery: recovery(&members, leader.as_deref()),
        leader,
        term: source.map(|it| it.term),
        majority,
        resilience: quorum.as_ref().and_then(Quorum::resilience).cloned(),
        silent,
        nodes: None,
        members,
    }
}

/// The leader's verdict. A server's own warnings take the place of those that the leader has last heard from it.
fn recovery(members: &[Report], leader: Option<&str>) -> Option<RecoveryStatus> {
    let statuses = members.iter().filter_map(Report::status);
    let reports = statuses.filter_map(|it| Some((it.name.as_str(), it.recovery.as_ref()?)));
    let reports = BTreeMap::from_iter(reports);
    let of_leader = leader.and_then(|name| reports.get(name));
    let mut recovery = RecoveryStatus::clone(of_leader.or(reports.values().next())?);
    for (name, report) in reports {
        recovery.warnings.retain(|it| it.server != name);
        let own = report.warnings.iter().filter(|it| it.server == name);
        recovery.warnings.extend(own.cloned());
    }
    Some(recovery)
}

/// The verdict, and each warning once with the servers that have it.
fn recovery_notes(recovery: &RecoveryStatus) -> Vec<String> {
    let mut verdict = match (&recovery.up_to, recovery.revision, &recovery.proof) {
        (Some(time), Some(revision), Some(proof)) => {
            format!("The cluster is recoverable up to {time} (revision {revision}).\n{proof}.")
        }
        _ => format!(
            "The cluster is not recoverable: {}.",
            output::cell(&recovery.reason)
        ),
    };
    if let Some(key) = &recovery.key_id {
        verdict += &format!("\nIts recovery key has the id {key}.");
    }
    let mut servers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for warning in &recovery.warnings {
        servers
            .entry(&warning.message)
            .or_default()
            .push(&warning.server);
    }
    let warnings = servers
        .iter()
        .map(|(message, names)| format!("{}: {message}.", names.join(", ")));
    std::iter::once(verdict).chain(warnings).collect()
}

/// Whether a member of the kubeconfig did not answer. Others may be out of this client's reach by design, as behind a load balancer.
fn is_unreachable(asked: &[Report], member: &Peer) -> bool {
    let url = format!("https://{}", member.address);
    asked.iter().any(|report| match report {
        Report::Failed(it) => it.in_kubeconfig && (it.name == member.name || it.url == url),
        Report::Answered(_) => false,
    })
}

fn text(summary: &Summary) -> String {
    let leader = summary.leader.as_deref();
    let rows = summary.members.iter().map(|member| row(member, leader));
    let mut text = table(&COLUMNS, rows.collect());
    let mut note = |note: &str| text.push_str(&format!("\n{note}\n"));
    let statuses = summary.members.iter().filter_map(Report::status);
    let furthest = statuses.max_by_key(|status| status.revision);
    let quorum = quorum(&summary.members);
    if let Some(quorum) = &quorum {
        quorum_note::notes(quorum).iter().for_each(|it| note(it));
    } else {
        note("No server gave its status, so the cluster's health is unknown.");
        let is_rejected = |it: &Report| matches!(it, Report::Failed(it) if it.rejected);
        if !summary.members.iter().any(is_rejected) {
            note(&format!(
                "A virtual IP does not answer without a majority, so try a server's own address, or run this command on a server. See {}.",
                quorum_note::TROUBLESHOOTING
            ));
        }
    }
    source_note(summary)
        .into_iter()
        .chain(summary.nodes.as_ref().and_then(Nodes::note))
        .chain(upgrade_note(summary))
        .for_each(|it| note(&it));
    if let Some(reach) = furthest.and_then(reach) {
        note(&reach);
    }
    if let Some(size) = furthest.and_then(|status| status.history.as_ref()) {
        note(&retention::outlook(size));
    }
    for (flag, names) in retention_flags(summary) {
        note(&format!(
            "{}: {flag} takes precedence over the retention policy while that server leads.",
            names.join(", ")
        ));
    }
    if let Some(holds @ 1..) = furthest.map(|status| status.holds) {
        note(&format!(
            "Holds that keep history from being pruned: {holds}. See 'reckon hold list'."
        ));
    }
    if let Some(status) = furthest {
        note(&super::encryption::summary(&status.secrets));
    }
    if let Some(scrub) = super::scrub_note::note(summary.members.iter().filter_map(Report::status))
    {
        note(&scrub);
    }
    let statuses = summary.members.iter().filter_map(Report::status);
    if let Some(certificates) = super::certificate_note::note(statuses) {
        note(&certificates);
    }
    let mut shown = Vec::new();
    if let Some(recovery) = &summary.recovery
        && furthest.is_none_or(|it| it.mirror.is_none() || it.archive.is_some())
    {
        recovery_notes(recovery).iter().for_each(|it| note(it));
        let line = |it: &RecoveryWarning| format!("{}: {}", it.server, it.message);
        shown.extend(recovery.warnings.iter().map(line));
    }
    let statuses = summary.members.iter().filter_map(Report::status);
    if let Some(volumes) = super::volume_note::note(statuses) {
        note(&volumes);
    }
    for member in &summary.members {
        match member {
            Report::Failed(failure) => note(&failure.error),
            Report::Answered(status) => {
                if let Some(fault) = &status.fault {
                    note(&format!("{} is not serving requests: {fault}", status.name));
                }
                let warnings = status.warnings.iter().filter(|it| !shown.contains(*it));
                warnings.for_each(|warning| note(warning));
                shown.extend(status.warnings.iter().cloned());
            }
        }
    }
    let is_down = |name| quorum.iter().any(|it| it.liveness(name) == Liveness::Down);
    for name in summary.silent.iter().filter(|name| !is_down(name.as_str())) {
        note(&format!(
            "{name} is not responding to the leader: see 'reckon member list'"
        ));
    }
    text
}

fn source_note(summary: &Summary) -> Option<String> {
    let mirror = summary
        .members
        .iter()
        .find_map(|it| it.status()?.mirror.as_ref())?;
    let mut authors = mirror_note::authors(mirror);
    if authors.is_empty() {
        authors.push(
            "No audit record or admission review has arrived, so changes have no user.".to_owned(),
        );
    }
    Some(
        Vec::from_iter(
            mirror_note::recording(mirror)
                .iter()
                .chain(&authors)
                .map(|it| output::escape(it)),
        )
        .join("\n"),
    )
}

/// Present while the servers' versions differ, or the format level is below what one of them supports.
fn upgrade_note(summary: &Summary) -> Option<String> {
    let statuses = summary.members.iter().filter_map(Report::status);
    let level = statuses.clone().map(|it| it.level).max()?;
    let supported = statuses.clone().map(|it| it.supported_level).max()?;
    let versions = BTreeSet::from_iter(statuses.map(|it| &it.build.version));
    let cause = if versions.len() > 1 {
        "the servers run different versions".to_owned()
    } else if (1..supported).contains(&level) {
        format!("the format level is {level}, and can rise to {supported}")
    } else {
        return None;
    };
    Some(format!(
        "An upgrade is unfinished: {cause}. See 'reckon upgrade status'."
    ))
}

/// How far back history can be read, if some of it was pruned.
fn reach(status: &Status) -> Option<String> {
    let kept = retention::kept_from(status.horizon, &status.horizons);
    kept.map(|kept| format!("History is kept {kept}."))
}

/// Each retention flag, with the servers that have it.
fn retention_flags(summary: &Summary) -> BTreeMap<&str, Vec<&str>> {
    let mut flags: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for status in summary.members.iter().filter_map(Report::status) {
        for flag in &status.retention_flags {
            flags.entry(flag).or_default().push(&status.name);
        }
    }
    flags
}

fn row(member: &Report, leader: Option<&str>) -> Vec<String> {
    let role = match member {
        Report::Failed(failure) if failure.rejected => "unknown",
        Report::Failed(_) => "unreachable",
        Report::Answered(status) if status.fenced => "fenced",
        Report::Answered(_) if leader == Some(member.name()) => "leader",
        Report::Answered(status) if status.role == "learner" => "learner",
        Report::Answered(_) => "follower",
    };
    let mut row = vec![member.name().to_owned(), role.to_owned()];
    if let Some(status) = member.status() {
        let [version, commit] = [&status.build.version, &status.build.commit]
            .map(|it| it.as_deref().unwrap_or("unknown"));
        row.extend([status.term, status.revision, status.applied].map(|it| it.to_string()));
        row.extend([
            format!("{:.16}", status.digest),
            version.to_owned(),
            format!("{commit:.12}"),
        ]);
    }
    row.resize(COLUMNS.len(), "-".to_owned());
    row
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    /// Each server is a status, or has an `error`.
    fn summary(servers: Vec<Value>) -> Summary {
        let report = |server: Value| {
            let text = |field| types::json::text(&server[field]).to_owned();
            if server["error"].is_null() {
                Report::Answered(crate::commands::message(&server))
            } else {
                Report::Failed(Failure {
                    name: text("name"),
                    url: text("url"),
                    error: text("error"),
                    rejected: false,
                    in_kubeconfig: server["inKubeconfig"] != false,
                })
            }
        };
        super::summary(servers.into_iter().map(report).collect())
    }

    #[test]
    fn versions_follow_the_released_columns() {
        let status = summary(vec![
            json!({"name": "a", "digest": "d", "version": "0.7.0", "commit": "0123456789abcdef"}),
            json!({"name": "b", "digest": "d", "members": [], "version": "0.6.0", "commit": "unknown"}),
            json!({"name": "c", "error": "refused"}),
        ]);
        let rows = status.members.iter().map(|it| row(it, None).join(" "));
        let expected = [
            "a follower 0 0 0 d 0.7.0 0123456789ab",
            "b follower 0 0 0 d 0.6.0 unknown",
            "c unreachable - - - - - -",
        ];
        assert_eq!(Vec::from_iter(rows), expected);
        let released = json!({"name": "b", "digest": "d", "version": "0.6.0", "commit": "unknown"});
        assert_eq!(json!(status)["members"][1], released);
    }

    #[test]
    fn only_the_servers_reports_deny_the_majority() {
        let down = |name| json!({"name": name, "error": "refused"});
        let up = |name, leader: Option<&str>, is_lost| {
            let members = ["a", "b", "c"].map(|name| json!({"name": name, "voter": true}));
            json!({"name": name, "leader": leader, "majorityLost": is_lost, "members": members})
        };
        // The servers, the field `majority`, and whether the text points to a recovery.
        #[rustfmt::skip]
        let rows = [
            (vec![up("a", Some("a"), false), down("b"), down("c")], true, false),
            (vec![up("a", Some("a"), true), down("b"), down("c")], false, true),
            (vec![up("a", None, false), up("b", None, false), down("c")], true, false),
            (vec![up("a", None, false), down("b"), down("c")], false, false),
            (vec![down("a")], false, false),
        ];
        for (servers, majority, has_advice) in rows {
            let summary = summary(servers);
            let text = text(&summary);
            assert_eq!(summary.majority, majority, "{text}");
            assert_eq!(text.contains("No majority"), has_advice, "{text}");
            assert_eq!(text.contains("recovery.md"), has_advice, "{text}");
        }
    }

    #[test]
    fn who_does_not_answer_the_leader_is_named() {
        let up = |name: &str, members: Value| json!({ "name": name, "term": 2, "leader": "s1", "members": members });
        let down = json!({ "name": "s3", "url": "https://s3:1", "error": "refused" });
        let five = |answers: [Option<bool>; 5]| -> Value {
            let members = (1..).zip(answers).map(|(number, answers)| {
                json!({ "name": format!("s{number}"), "address": format!("s{number}:1"), "voter": true, "answers": answers })
            });
            members.collect()
        };
        let (yes, no) = (Some(true), Some(false));
        // The kubeconfig names three of five.
        let rows: [(Vec<Value>, &[&str]); 5] = [
            (
                vec![
                    up("s1", five([yes; 5])),
                    up("s2", five([None; 5])),
                    up("s3", five([None; 5])),
                ],
                &[],
            ),
            (
                vec![
                    up("s1", five([yes, yes, yes, no, no])),
                    up("s2", five([None; 5])),
                    up("s3", five([None; 5])),
                ],
                &["s4", "s5"],
            ),
            // One is told of by its error.
            (
                vec![
                    up("s1", five([yes, yes, no, no, yes])),
                    up("s2", five([None; 5])),
                    down.clone(),
                ],
                &["s4"],
            ),
            // One answers here, and is cut off from the leader.
            (
                vec![
                    up("s1", five([yes, no, yes, yes, yes])),
                    up("s2", five([None; 5])),
                    up("s3", five([None; 5])),
                ],
                &["s2"],
            ),
            // The leader can't be asked from here.
            (vec![up("s2", five([None; 5])), down], &[]),
        ];
        for (asked, expected) in rows {
            let status = summary(asked.clone());
            assert_eq!(status.silent, expected, "{asked:?}");
            let text = text(&status);
            let end = " is not responding to the leader: see 'reckon member list'";
            let said: Vec<&str> = text
                .lines()
                .filter_map(|line| line.strip_suffix(end))
                .collect();
            assert_eq!(said, expected, "{asked:?}");
        }
    }

    #[test]
    fn how_far_back_history_reaches() {
        let check = |furthest: Value, expected: &str| {
            let behind =
                json!({ "name": "a", "revision": 1, "horizon": 9, "horizons": { "events": 9 } });
            let said = text(&summary(vec![behind, furthest]));
            let said = said.lines().find(|line| line.starts_with("History"));
            assert_eq!(said.unwrap_or_default(), expected);
        };
        let member = |horizon: u64, own: Value| json!({ "name": "b", "revision": 2, "horizon": horizon, "horizons": own });
        check(member(0, json!({})), "");
        check(member(300, json!({})), "History is kept from revision 300.");
        check(
            member(0, json!({ "events": 500 })),
            "History is kept for events from revision 500.",
        );
        check(
            member(
                300,
                json!({ "coordination.k8s.io/leases": 400, "events": 500 }),
            ),
            "History is kept from revision 300, for coordination.k8s.io/leases from revision 400, for events from revision 500.",
        );
    }

    #[test]
    fn the_latest_term_names_the_leader() {
        let check = |members: Value, leader: Value, term: Value| {
            let status = json!(summary(members.as_array().cloned().unwrap()));
            assert_eq!(
                (&status["leader"], &status["term"]),
                (&leader, &term),
                "{members}"
            );
        };
        let member = |name: &str, term: u64, leader: Option<&str>| json!({ "name": name, "term": term, "leader": leader });
        let down = json!({ "name": "server-3", "error": "refused" });
        check(
            json!([member("a", 2, Some("a")), member("b", 2, Some("a"))]),
            json!("a"),
            json!(2),
        );
        check(
            json!([member("a", 2, Some("a")), member("b", 3, Some("b"))]),
            json!("b"),
            json!(3),
        );
        check(
            json!([member("a", 2, Some("a")), member("b", 3, None)]),
            json!(null),
            json!(3),
        );
        check(
            json!([member("a", 2, Some("a")), down]),
            json!("a"),
            json!(2),
        );
        check(json!([down]), json!(null), json!(null));
    }
}
