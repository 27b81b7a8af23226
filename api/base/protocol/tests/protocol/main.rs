//! Reading the answers of other releases and deep objects, and the freshness of the committed OpenAPI document.

#![allow(clippy::unwrap_used, reason = "a test, helpers included")]

mod coverage;
mod moment;
mod retention_syntax;

use eventstore::json::{MAX_DEPTH, RESERVED_KEY};
use protocol::*;
use serde_json::from_str;
use std::assert_matches;

#[test]
#[allow(
    clippy::disallowed_methods,
    reason = "it maintains a file of the repository"
)]
fn the_committed_document_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json");
    let generated = format!("{:#}\n", openapi::document());
    if std::env::var_os("RECKON_UPDATE").is_some() {
        std::fs::write(path, &generated).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == generated,
        "{path} is stale: run this test with RECKON_UPDATE=1"
    );
}

#[test]
fn answers_of_other_releases_are_read_and_printed_unchanged() {
    let text = r#"{"members":[{"id":4,"role":"witness","zone":"b"}],"quorum":2}"#;
    let list: Received<MemberList> = from_str(text).unwrap();
    let member = &list.members[0];
    assert_eq!((member.id, member.role.as_str()), (4, "witness"));
    assert_eq!(member.build.version, None);
    assert_eq!(to_json(&list), text);
    assert_matches!(from_str(r#"{"type":"hint"}"#), Ok(ReplayLine::Other));
}

#[test]
fn the_document_marks_what_newer_fields_duplicate() {
    let document = openapi::document();
    let mut marked = Vec::new();
    for (schema, definition) in document["components"]["schemas"].as_object().unwrap() {
        let fields = definition["properties"].as_object().into_iter().flatten();
        let fields = fields.filter(|(_, field)| field["deprecated"] == true);
        marked.extend(fields.map(|(name, _)| format!("{schema}.{name}")));
    }
    let expected = [
        "RestoreRequest.includeLiveState",
        "RestoreRequest.replaceClaims",
        "RestoreRequest.runFinalizers",
        "RestoreResult.left",
        "RestoreResult.liveState",
        "RestoreResult.differences",
    ];
    assert_eq!(marked, expected);

    let parameters = &document["paths"]["/reckon/v1/health"]["get"]["parameters"];
    let parameters = parameters.as_array().unwrap().iter();
    let marked = parameters.filter(|it| it["deprecated"] == true);
    assert_eq!(Vec::from_iter(marked.map(|it| &it["name"])), ["skip"]);
}

#[test]
fn unset_fields_are_not_sent() {
    assert_eq!(to_json(&RestoreRequest::default()), "{}");
    assert_eq!(to_json(&JoinRequest::default()), "{}");
}

#[test]
fn a_pruned_trigger_has_no_event() {
    for (text, expected) in [
        (r#"{"changeRevision":7}"#, None),
        (r#"{"revision":8,"changeRevision":7}"#, Some(8)),
    ] {
        let trigger: Trigger = from_str(text).unwrap();
        assert_eq!(trigger.event.map(|event| event.revision), expected);
    }
}

#[test]
fn every_storable_object_survives_in_every_message() {
    fn check<T: serde::de::DeserializeOwned + serde::Serialize>(template: &str) {
        let deep = "[".repeat(MAX_DEPTH) + &"]".repeat(MAX_DEPTH);
        for object in [deep, format!(r#"{{"{RESERVED_KEY}":"x"}}"#)] {
            let text = template.replace('@', &object);
            let received: Received<T> = from_str(&text).unwrap();
            assert_eq!(to_json(&received), text);
            let kept = to_json(&*received).matches(&object).count();
            assert_eq!(kept, template.matches('@').count(), "{template}");
        }
    }
    check::<FollowLine>(
        r#"{"revision":1,"horizon":0,"folded":{},"items":[{"revision":1,"object":@}]}"#,
    );
    check::<Chain>(r#"{"state":{"deletion":{"chain":[{"revision":1,"diff":[{"to":@}]}]}}}"#);
    check::<DiffPage>(r#"{"from":1,"to":2,"items":[{"before":@,"after":@}]}"#);
    check::<Blame>(r#"{"fields":[{"value":@}]}"#);
    check::<ReplayLine>(r#"{"type":"decision","object":@,"drafts":[{"writes":[{"object":@}]}]}"#);
    check::<RestoreLine>(r#"{"left":[],"items":[{"diff":[{"from":@}]}]}"#);
}

#[test]
fn a_log_keeps_its_last_distinct_lines() {
    let log = "10:01 starting\n10:02 no database\n\n10:03 no database\n10:04 no database\n";
    assert_eq!(
        ContainerRun::distinct_lines(log),
        ["10:01 starting", "10:04 no database"]
    );
    assert_eq!(
        ContainerRun::distinct_lines("a\nb\nc\nd\ne\nf").concat(),
        "bcdef"
    );
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the shell is the judge")]
fn a_posix_shell_reads_a_quoted_word_back() {
    for word in [
        "ann",
        "a b",
        "it's",
        "$HOME",
        "-x\u{1b}[2J",
        "a\nb",
        "%s\\\t",
        "a\u{202e}b",
    ] {
        let quoted = shell_quote(word);
        assert!(!quoted.contains(is_invisible), "{quoted:?}");
        let mut shell = std::process::Command::new("sh");
        let output = shell.args(["-c", &format!("printf %s {quoted}")]).output();
        assert_eq!(output.unwrap().stdout, word.as_bytes(), "{quoted}");
    }
}
