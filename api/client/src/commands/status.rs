//! `reckon status`: asks each server for its own status, so that a partition between servers does not hide any of them.

use std::process::ExitCode;

use anyhow::Result;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::output::{self, table};
use crate::rest::{RequestError, members};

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

pub async fn run(args: Args) -> Result<ExitCode> {
    let discovered = members::discover(&args.connection.client()?).await?;
    let answered = discovered.iter().any(|member| member.status.is_ok());
    let mut members: Vec<Value> = discovered
        .into_iter()
        .map(|member| {
            member.status.unwrap_or_else(|failure| {
                let (name, url) = (&member.server.name, member.server.url());
                let rejected = matches!(failure, RequestError::Rejected { .. });
                json!({ "name": name, "url": url, "error": failure.to_string(), "rejected": rejected, "inKubeconfig": member.in_kubeconfig })
            })
        })
        .collect();
    // And not the kubeconfig's current context first.
    members.sort_by(|one, other| one["name"].as_str().cmp(&other["name"].as_str()));
    let status = summary(members);
    output::print(args.connection.output, &status, || text(&status))?;
    Ok(if answered {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// The leader is whom the members of the latest term name.
fn summary(mut members: Vec<Value>) -> Value {
    let latest = members
        .iter()
        .filter(|member| !member["leader"].is_null())
        .max_by_key(|member| member["term"].as_u64());
    let term = members
        .iter()
        .filter_map(|member| member["term"].as_u64())
        .max();
    let leader = latest
        .filter(|member| member["term"].as_u64() == term)
        .map(|member| member["leader"].clone());
    let known = known(&members, leader.as_ref(), term);
    let majority = majority(&members, known);
    let silent = silent(&members, known);
    // Who is a member is what this command asks all of them for.
    for fields in members.iter_mut().filter_map(Value::as_object_mut) {
        fields.shift_remove("members");
    }
    json!({ "leader": leader, "term": term, "majority": majority, "silent": silent, "members": members })
}

/// The members as the leader of the latest term names them, or else one that follows it: the kubeconfig may name servers that are no members any
/// more, and not name others.
fn known<'a>(asked: &'a [Value], leader: Option<&Value>, term: Option<u64>) -> Option<&'a [Value]> {
    let of_latest = asked
        .iter()
        .filter(|server| server["term"].as_u64() == term && server["members"][0].is_object());
    let says = of_latest.max_by_key(|server| Some(&server["name"]) == leader)?;
    says["members"].as_array().map(Vec::as_slice)
}

/// Whether a majority answers of those who vote: this command, or else the leader, which says whether it has heard of them lately.
fn majority(asked: &[Value], known: Option<&[Value]>) -> bool {
    let Some(members) = known else {
        let answering = asked.iter().filter(|server| server["error"].is_null());
        return answering.count() * 2 > asked.len();
    };
    let voters = members.iter().filter(|member| member["voter"] == true);
    let silent = voters.clone().filter(|voter| {
        // The leader misses one that has just died a little later.
        voter["answers"] == false || is_unreachable(asked, voter)
    });
    silent.count() * 2 < voters.count()
}

/// Names of the members that the leader has not heard of lately, but for those that are told of as unreachable already.
fn silent(asked: &[Value], known: Option<&[Value]>) -> Vec<Value> {
    let members = known.unwrap_or_default().iter();
    members
        .filter(|member| member["answers"] == false && !is_unreachable(asked, member))
        .map(|member| member["name"].clone())
        .collect()
}

/// Whether a member of the kubeconfig did not answer. Others may be out of this client's reach by design, as behind a load balancer.
fn is_unreachable(asked: &[Value], member: &Value) -> bool {
    let address = member["address"].as_str().unwrap_or_default();
    let failed = asked.iter().filter(|server| !server["error"].is_null());
    let mut failed = failed.filter(|server| server["inKubeconfig"] != false);
    failed.any(|server| {
        server["name"] == member["name"]
            || server["url"].as_str() == Some(&format!("https://{address}"))
    })
}

fn text(status: &Value) -> String {
    let leader = status["leader"].as_str();
    let rows = status["members"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|member| row(member, leader))
        .collect();
    let mut text = table(
        &["NAME", "ROLE", "TERM", "REVISION", "APPLIED", "DIGEST"],
        rows,
    );
    let mut members = status["members"].as_array().into_iter().flatten();
    if members.all(|member| !member["error"].is_null()) {
        text.push_str("\nNo server gave its status, so the cluster's health is unknown.\n");
    } else if leader.is_none() {
        text.push_str("\nNo leader: writes wait until a majority of the servers is up.\n");
    } else if status["majority"] == false {
        // Whoever led when the others went still says so.
        text.push_str(
            "\nNo majority of the servers is reachable: writes wait until quorum is restored.\n",
        );
    }
    if let Some(reach) = reach(status) {
        text.push_str(&format!("\n{reach}\n"));
    }
    let members = status["members"].as_array().into_iter().flatten();
    let furthest = members.max_by_key(|member| member["revision"].as_u64());
    if let Some(secrets) = furthest.and_then(|member| member.get("secrets")) {
        text.push_str(&format!(
            "\n{}\n",
            crate::commands::encryption::summary(secrets)
        ));
    }
    for member in status["members"].as_array().into_iter().flatten() {
        if let Some(error) = member["error"].as_str() {
            text.push_str(&format!("\n{error}\n"));
        }
        if let Some(fault) = member["fault"].as_str() {
            text.push_str(&format!(
                "\n{} is not serving requests: {fault}\n",
                shown(&member["name"])
            ));
        }
        for warning in member["warnings"].as_array().into_iter().flatten() {
            text.push_str(&format!("\n{}\n", shown(warning)));
        }
    }
    for name in status["silent"].as_array().into_iter().flatten() {
        text.push_str(&format!(
            "\n{} is not responding to the leader: see 'reckon member list'\n",
            shown(name)
        ));
    }
    text
}

/// How far back history can be read, where that is not to the beginning: as the server says that is furthest.
fn reach(status: &Value) -> Option<String> {
    let members = status["members"].as_array()?.iter();
    let furthest = members.max_by_key(|member| member["revision"].as_u64())?;
    let horizon = furthest["horizon"].as_u64().unwrap_or_default();
    let own = furthest["horizons"].as_object().into_iter().flatten();
    let own = own.map(|(resource, at)| format!("for {resource} from revision {at}"));
    let all = (horizon > 0).then(|| format!("from revision {horizon}"));
    let reaches: Vec<String> = all.into_iter().chain(own).collect();
    (!reaches.is_empty()).then(|| format!("History is kept {}.", reaches.join(", ")))
}

fn row(member: &Value, leader: Option<&str>) -> Vec<String> {
    let name = shown(&member["name"]);
    let role = match (member["error"].is_null(), leader == Some(name.as_str())) {
        (false, _) if member["rejected"] == true => "unknown",
        (false, _) => "unreachable",
        (true, _) if member["fenced"] == true => "fenced",
        (true, true) => "leader",
        (true, false) => "follower",
    };
    let mut digest = shown(&member["digest"]);
    digest.truncate(16);
    vec![
        name,
        role.to_string(),
        shown(&member["term"]),
        shown(&member["revision"]),
        shown(&member["applied"]),
        digest,
    ]
}

/// A value as a table's cell shows it; `-` for none.
fn shown(value: &Value) -> String {
    match value {
        Value::Null => "-".to_string(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_alone_is_not_enough() {
        let check = |errors: &[bool], expected: bool| {
            let members: Vec<Value> = errors
                .iter()
                .map(|error| json!({ "name": "s", "term": 1, "leader": "s", "error": error.then_some("refused") }))
                .collect();
            let said = text(&summary(members)).contains("No majority");
            assert_eq!(said, expected, "{errors:?}");
        };
        check(&[false], false);
        check(&[false, true], true);
        check(&[false, false, true], false);
        check(&[false, true, true], true);
    }

    #[test]
    fn those_who_vote_are_counted_and_not_those_who_are_asked() {
        let up = |name: &str, members: Value| json!({ "name": name, "term": 2, "leader": "s1", "members": members });
        let down = |name: &str| json!({ "name": name, "url": format!("https://{name}:1"), "error": "refused" });
        let member = |name: &str, voter: bool, answers: Option<bool>| json!({ "name": name, "address": format!("{name}:1"), "voter": voter, "answers": answers });
        let (yes, no) = (Some(true), Some(false));
        let rows = [
            // After a recovery, or after shrinking: the kubeconfig names two that are gone.
            (
                vec![
                    up("s1", json!([member("s1", true, yes)])),
                    down("s2"),
                    down("s3"),
                ],
                false,
            ),
            // Two came that the kubeconfig doesn't name.
            (
                vec![up(
                    "s1",
                    json!([
                        member("s1", true, yes),
                        member("s4", true, yes),
                        member("s5", true, yes)
                    ]),
                )],
                false,
            ),
            (
                vec![up(
                    "s1",
                    json!([
                        member("s1", true, yes),
                        member("s4", true, no),
                        member("s5", true, no)
                    ]),
                )],
                true,
            ),
            // They cannot be reached from here, and answer the leader.
            (
                vec![
                    up(
                        "s1",
                        json!([member("s1", true, yes), member("s2", true, yes)]),
                    ),
                    json!({ "name": "s2", "error": "refused", "inKubeconfig": false }),
                ],
                false,
            ),
            // Who only learns does not count.
            (
                vec![
                    up(
                        "s1",
                        json!([member("s1", true, yes), member("s2", false, no)]),
                    ),
                    down("s2"),
                ],
                false,
            ),
            // The leader can't be asked from here, or is of an earlier release.
            (
                vec![
                    up(
                        "s2",
                        json!([
                            member("s1", true, None),
                            member("s2", true, None),
                            member("s3", true, None)
                        ]),
                    ),
                    down("s1"),
                    down("s3"),
                ],
                true,
            ),
            (
                vec![
                    up(
                        "s2",
                        json!([
                            member("s1", true, None),
                            member("s2", true, None),
                            member("s3", true, None)
                        ]),
                    ),
                    up("s3", json!([])),
                    down("s1"),
                ],
                false,
            ),
        ];
        for (asked, expected) in rows {
            let said = text(&summary(asked.clone())).contains("No majority");
            assert_eq!(said, expected, "{asked:?}");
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
            assert_eq!(status["silent"], json!(expected), "{asked:?}");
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
            let status = summary(members.as_array().cloned().unwrap());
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
