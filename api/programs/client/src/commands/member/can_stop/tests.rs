//! The verdict for healthy and unhealthy clusters, whose members are `a`, `b` and so on.

use anyhow::anyhow;
use protocol::{BrokenLink, MemberRole, Status};
use serde_json::json;

use super::report::Reason::{self, *};
use super::survey::Survey;
use super::{Report, find, verdict};
use crate::commands::message;
use crate::rest::probe::Probe;

/// Each word describes the next member, and `a` leads. Every server reports that the cluster can lose any voter, as it does for some
/// seconds after a fault.
///
/// `-` is a healthy voter, `L` a learner, `I` invited, `J` joining and `G` leaving. `s` does not answer the leader, and `x` does not answer
/// this command. `n` fails `/readyz`, `f` is fenced, `e` has a failed log, `d` is damaged, `r` reports itself below its reserve, `m` has lost
/// the majority, `o` names another leader, and `v` knows other voters.
fn survey(members: &str) -> Survey {
    let words = Vec::from_iter((1_u64..).zip('a'..='z').zip(members.split(' ')));
    let is_voter = |word: &str| !word.contains(['L', 'I', 'J', 'G']);
    let mut listed = Vec::new();
    let mut peers = Vec::new();
    let mut voters = Vec::new();
    for &((id, name), word) in &words {
        let role = match word.chars().next() {
            Some('L') => "learner",
            Some('I') => "invited",
            Some('J') => "joining",
            Some('G') => "leaving",
            _ if id == 1 => "leader",
            _ => "voter",
        };
        let answers = (!word.contains(['I', 'J'])).then_some(!word.contains('s'));
        listed.push(json!({"id": id, "name": name, "role": role, "answers": answers}));
        peers.push(json!({"id": id, "name": name, "voter": is_voter(word)}));
        voters.extend(is_voter(word).then_some(name));
    }

    let probe = |name: char, word: &str| {
        if word.contains('x') {
            return Err(anyhow!("connection refused"));
        }
        let leader = if word.contains('o') { "b" } else { "a" };
        let known = &peers[usize::from(word.contains('v'))..];
        let full = json!({"name": name, "message": "its disk is full"});
        let not_counted = Vec::from_iter(word.contains('r').then_some(full));
        let status = json!({
            "name": name, "leader": leader, "members": known,
            "fenced": word.contains('f'), "majorityLost": word.contains('m'),
            "fault": word.contains('e').then_some("the log failed"),
            "scrub": {"damage": word.contains('d').then_some("a bad block")},
            "resilience": {"canLose": voters, "notCounted": not_counted},
        });
        Ok(Probe {
            not_ready: word.contains('n').then(|| "no key".to_owned()),
            status: message(status),
        })
    };
    let asked = words.iter().filter(|(_, word)| is_voter(word));
    let probes = asked.map(|&((id, name), word)| (id, probe(name, word)));
    Survey {
        list: message(json!({"leader": "a", "members": listed})),
        probes: probes.collect(),
    }
}

fn judge(survey: &Survey, name: &str) -> Report {
    verdict::judge(survey, find(&survey.list, name).unwrap())
}

fn status_of(survey: &mut Survey, id: u64) -> &mut Status {
    &mut survey.probes.get_mut(&id).unwrap().as_mut().unwrap().status
}

#[test]
fn only_a_verified_majority_lets_a_server_stop() {
    // The case, the members, the server that is to stop, the reason, and the voters that count.
    #[rustfmt::skip]
    let rows: &[(&str, &str, &str, Reason, &str)] = &[
        ("a follower", "- - -", "b", MajorityRemains, "ac"),
        ("the leader", "- - -", "a", MajorityRemains, "bc"),
        ("one server", "-", "a", TooFewServers, ""),
        ("two servers", "- -", "b", TooFewServers, "a"),
        ("a learner is no vote", "- - L", "b", NoMajorityRemains, "a"),
        ("another is down", "- - sx", "b", NoMajorityRemains, "a"),
        ("it is down itself", "- - sx", "c", MajorityRemains, "ab"),
        ("it is fenced itself", "- - fn", "c", MajorityRemains, "ab"),
        ("the leader is not ready itself", "n - -", "a", MajorityRemains, "bc"),
        ("another has just stopped", "- - x", "b", VotersUnverified, "a"),
        ("only one is in reach", "- x x", "a", VotersUnverified, ""),
        ("another is cut off", "- - s", "b", NoMajorityRemains, "a"),
        ("another is not ready", "- - n", "b", NoMajorityRemains, "a"),
        ("another is fenced", "- - f", "b", NoMajorityRemains, "a"),
        ("another's log has failed", "- - e", "b", NoMajorityRemains, "a"),
        ("another is damaged", "- - d", "b", NoMajorityRemains, "a"),
        ("another's disk is full", "- - r", "b", NoMajorityRemains, "a"),
        ("another has lost the majority", "- - m", "b", VotersUnverified, "a"),
        ("another names another leader", "- - o", "b", VotersUnverified, "a"),
        ("another knows other voters", "- - v", "b", VotersUnverified, "a"),
        ("one of four is down", "- - - sx", "b", NoMajorityRemains, "ac"),
        ("one of five is down", "- - - - sx", "b", MajorityRemains, "acd"),
        ("one of five is out of reach", "- - - - x", "b", MajorityRemains, "acd"),
        ("two of five have faults", "- - - n r", "b", NoMajorityRemains, "ac"),
        ("a server joins", "- - - J", "b", MembershipChanging, ""),
        ("a server leaves", "- - - G", "b", MembershipChanging, ""),
        ("a server is invited", "- - - I", "b", MajorityRemains, "ac"),
        ("a learner is down", "- - - Ls", "b", MajorityRemains, "ac"),
        ("a learner", "- - - L", "d", MajorityRemains, "abc"),
        ("a learner beside one voter", "- L", "b", MayBePromoted, "a"),
        ("a learner beside a dead voter", "- - sx L", "d", MayBePromoted, "ab"),
        ("a dead learner beside one voter", "- Ls", "b", MajorityRemains, "a"),
        ("a learner of voters that are not ready", "- n n L", "d", NoMajorityRemains, "a"),
    ];
    for &(case, members, name, reason, counted) in rows {
        let report = judge(&survey(members), name);
        assert_eq!(report.reason, reason, "{case}");
        assert_eq!(report.counted.concat(), counted, "{case}");
    }
}

#[test]
fn a_lag_that_only_the_leader_reports_counts() {
    let mut survey = survey("- - -");
    let behind = message(json!({"name": "c", "message": "it is behind"}));
    status_of(&mut survey, 1)
        .resilience
        .not_counted
        .push(behind);

    assert_eq!(judge(&survey, "b").reason, NoMajorityRemains);
    assert_eq!(judge(&survey, "c").reason, MajorityRemains);
}

#[test]
fn the_remaining_voters_must_reach_each_other() {
    let mut survey = survey("- - -");
    let link = BrokenLink {
        from: "b".to_owned(),
        to: "c".to_owned(),
    };
    status_of(&mut survey, 2).resilience.broken_links.push(link);

    assert_eq!(judge(&survey, "a").reason, BrokenLinks);
    assert_eq!(judge(&survey, "b").reason, MajorityRemains);
}

#[test]
fn the_servers_must_agree_and_a_stale_one_is_not_heard() {
    for (list, expected) in [("cannotLose", WritesWouldStop), ("unknown", NotReported)] {
        // `b` is not ready, and still says that the cluster can lose it.
        let mut survey = survey("- n -");
        for id in [1, 3] {
            status_of(&mut survey, id).resilience = message(json!({list: ["b"]}));
        }
        assert_eq!(judge(&survey, "b").reason, expected);
    }
}

#[test]
fn a_role_of_a_later_release_is_no_yes() {
    let mut survey = survey("- - - L");
    survey.list.members[3].role = MemberRole::from("witness");
    assert_eq!(judge(&survey, "b").reason, MembershipChanging);
}

#[test]
fn a_member_is_found_by_its_name_or_id() {
    let list = survey("- - -").list;
    assert_eq!(find(&list, "2").unwrap().name, "b");
    for unknown in ["z", "9", ""] {
        let error = find(&list, unknown).unwrap_err().to_string();
        assert!(error.contains("is not a member"), "{error}");
    }
}

#[test]
fn the_report_names_the_voters_and_says_whether_to_wait() {
    #[rustfmt::skip]
    let rows = [
        ("- - -", true, "The cluster can lose b: writes need 2 of 3 voters, and 2 would remain (a and c).\n"),
        ("- -", true, "The cluster cannot lose b: with fewer than three servers, the API is down while one restarts.\n"),
        ("- - - J", false, "Whether the cluster can lose b is unknown: d is joining.\n"),
        ("- - n", false, "The cluster cannot lose b: writes need 2 of 3 voters, and 1 would remain.\nc does not count, because it is not ready: no key.\n"),
    ];
    for (members, is_final, text) in rows {
        let report = judge(&survey(members), "b");
        assert_eq!(report.text(), text);
        assert_eq!(report.is_final(), is_final, "{text}");
    }

    let expected = json!({
        "name": "b", "verdict": "unknown", "reason": "VotersUnverified",
        "message": "writes need 2 of 3 voters, and 1 would remain for certain",
        "counted": ["a"],
        "notCounted": [{"name": "c", "message": "this command failed to check it: connection refused"}],
    });
    assert_eq!(json!(judge(&survey("- - x"), "2")), expected);
}
