//! A server that lacks a credential file of the cluster's settings runs, serves only `system:masters`, and says what it lacks.

use std::fs;

use serde_json::json;
use types::json::{items, text};

use super::servers::{FIRST, LONG_TIMEOUT, NO_FLAGS, Servers, get};
use super::services::{Services, WEBHOOK_FILE};
use crate::five_hosts::install::SERVERS;
use crate::harness::api::Api;

/// Two voters that have a token webhook's file, and the kubeconfig of the ordinary user `bob`. Returns the file's contents.
fn two_voters(servers: &Servers) -> String {
    let contents = Services::start().kubeconfig();
    for name in &SERVERS[..2] {
        servers.put(name, WEBHOOK_FILE, &contents);
    }

    servers.init(&json!({
        "authenticationTokenWebhookConfigFile": servers.etc(WEBHOOK_FILE), "electionTimeout": LONG_TIMEOUT,
    }));
    servers.join("server-2", NO_FLAGS);
    servers.eventually("reckon kubeconfig --user bob > bob");
    contents
}

/// Waits until `bob` gets this code for what every user may read, and returns the message.
fn ordinary_user_gets(servers: &Servers, name: &str, code: u16) -> String {
    let api = Api::new(&servers.hosts.path("bob"), &servers.url(name));
    servers.wait_on(name, &format!("{code} for an ordinary user"), || {
        let answer = get(&api, "/api")?;
        if answer.code != code {
            return Err(format!("{answer:?}"));
        }
        Ok(text(&answer.body["message"]).to_owned())
    })
}

fn lacking(name: &str) -> String {
    format!(
        "{name} serves only system:masters, because it lacks what the cluster's settings need: "
    )
}

#[track_caller]
fn assert_names_the_file(servers: &Servers, name: &str, said: &str) {
    let is_named = said.contains(&lacking(name)) && said.contains(&servers.etc(WEBHOOK_FILE));
    assert!(is_named, "{name}: {said}");
}

#[test]
#[ignore = "long"]
fn full_a_joining_server_stays_a_learner_until_it_has_the_file() {
    let (servers, name) = (&Servers::new(&SERVERS), "server-3");
    let contents = two_voters(servers);
    servers.start_joining(name, NO_FLAGS);

    // A promotion is refused for the file only once the learner has caught up.
    let said = servers.refused(&format!("reckon member promote {name}"), &lacking(name));
    assert_names_the_file(servers, name, &said);
    servers.wait_on(name, "the leader to put off the promotion", || {
        let logs = servers.log(FIRST) + &servers.log("server-2");
        let is_put_off =
            |line: &str| line.contains("cannot promote a learner") && line.contains(WEBHOOK_FILE);
        logs.lines().any(is_put_off).then_some(()).ok_or(logs)
    });
    let readiness = servers.answer(name, "/readyz", 500);
    assert_names_the_file(servers, name, text(&readiness));
    let warnings = servers.wait_for_warnings(3, &[lacking(name)]);
    assert_names_the_file(servers, name, &warnings[0]);

    servers.answer(name, "/api/v1/namespaces/default", 200);
    ordinary_user_gets(servers, "server-2", 200);
    assert_names_the_file(servers, name, &ordinary_user_gets(servers, name, 503));
    assert_eq!(servers.role(name), Ok(Some("learner".to_owned())));

    servers.put(name, WEBHOOK_FILE, &contents);
    servers.wait_until_voter(name);
    ordinary_user_gets(servers, name, 200);
    servers.wait_for_warnings(3, &[]);
}

#[test]
#[ignore = "long"]
fn full_a_voter_starts_and_votes_without_the_file_and_without_a_majority() {
    let (servers, name) = (&Servers::new(&SERVERS[..2]), "server-2");
    let contents = two_voters(servers);
    servers.stop(name);
    servers.stop(FIRST);
    fs::remove_file(servers.etc_of(name, WEBHOOK_FILE)).unwrap();

    servers.start(name, NO_FLAGS);
    let status = servers.answer(name, "/reckon/v1/status", 200);
    let warnings = Vec::from_iter(items(&status["warnings"]).iter().map(text));
    assert_names_the_file(servers, name, &warnings.join("\n"));
    let readiness = servers.answer(name, "/readyz/settings", 500);
    assert_names_the_file(servers, name, text(&readiness));

    // Of two voters, each is needed for a write.
    servers.start(FIRST, NO_FLAGS);
    servers.eventually(&format!(
        "kubectl --server {} annotate --overwrite namespace default written=yes",
        servers.url(name)
    ));
    ordinary_user_gets(servers, FIRST, 200);
    assert_names_the_file(servers, name, &ordinary_user_gets(servers, name, 503));

    servers.put(name, WEBHOOK_FILE, &contents);
    servers.wait_until_ready(name);
    ordinary_user_gets(servers, name, 200);
    servers.wait_for_warnings(2, &[]);
}
