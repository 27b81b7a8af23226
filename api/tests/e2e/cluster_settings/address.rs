//! An edit of the virtual IP or of the certificates' names reaches every server, and a wrong one is refused or can be undone.

use std::net::Ipv4Addr;

use http::Method;
use serde_json::json;
use types::json::text;

use super::effects::{serves_name, wait_for_name, wait_for_virtual_ip};
use super::servers::{FIRST, LIMIT_S, LONG_TIMEOUT, NO_FLAGS, OBJECT, Servers};
use crate::five_hosts::install::{SERVERS, VIRTUAL_IP};
use crate::harness::wait;

/// A free address of the hosts' subnet.
const WRONG_IP: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 11);

/// Three voters without flags, so that an edit holds for all. The third lacks the CA's key, so another must sign its certificates.
fn with_virtual_ip() -> Servers {
    let servers = Servers::new(&SERVERS);
    servers.init(&json!({"virtualIP": VIRTUAL_IP, "electionTimeout": LONG_TIMEOUT}));
    servers.restart(FIRST, NO_FLAGS);
    wait_for_virtual_ip(&servers, VIRTUAL_IP);
    servers.join("server-2", NO_FLAGS);

    let address = servers.hosts.host("server-3").address;
    let add = format!("reckon member add server-3 {address}:6443 --promote");
    let added = wait::until(&add, LIMIT_S, || servers.json(&add));
    let token_file = servers.hosts.host("server-3").path("token");
    std::fs::write(token_file, text(&added["token"])).unwrap();
    servers.start("server-3", NO_FLAGS);
    servers.wait_until_voter("server-3");

    servers.wait_for_warnings(3, &[]);
    servers
}

#[test]
#[ignore = "long"]
fn full_a_wrong_virtual_ip_is_undone_with_the_old_kubeconfig() {
    let servers = &with_virtual_ip();
    let change = servers.edit(&json!({"virtualIP": WRONG_IP}));
    wait_until_moved(servers, VIRTUAL_IP, WRONG_IP);

    // The kubeconfig is still the one from before the edit.
    servers.run(&format!("reckon undo {change}"));
    wait_until_moved(servers, WRONG_IP, VIRTUAL_IP);
    servers.eventually("kubectl get namespace default");
    servers.wait_for_spec(
        FIRST,
        &json!({"virtualIP": VIRTUAL_IP, "electionTimeout": LONG_TIMEOUT}),
    );
}

/// No server may take the new address before its certificate has it.
fn wait_until_moved(servers: &Servers, old: Ipv4Addr, new: Ipv4Addr) {
    let served = new.to_string();
    wait::until(&format!("{new} to replace {old}"), LIMIT_S, || {
        let holders = servers.holders(new);
        for name in &holders {
            if let Err(said) = serves_name(servers, name, &served) {
                assert!(!said.contains("x509"), "{name} holds {new}: {said}");
                return Err(said);
            }
        }

        let former = servers.holders(old);
        if holders.len() != 1 || !former.is_empty() {
            return Err(format!("{holders:?} hold {new}, and {former:?} {old}"));
        }
        Ok(())
    });

    wait_for_virtual_ip(servers, new);
    for name in SERVERS {
        wait_for_name(servers, name, &served);
    }
    servers.wait_for_warnings(3, &[]);
}

#[test]
#[ignore = "long"]
fn full_a_virtual_ip_that_a_voter_cannot_hold_is_refused() {
    let servers = &with_virtual_ip();
    let api = servers.api(FIRST);
    let own = servers.hosts.host("server-3").address;
    for (address, cause) in [
        (
            Ipv4Addr::new(203, 0, 113, 10),
            "server-1 cannot serve it: it is in no subnet of this host".to_owned(),
        ),
        (
            own,
            format!("server-3 cannot serve it: the virtual IP {own} is this server's own address"),
        ),
    ] {
        let patch = json!({"spec": {"virtualIP": address}}).to_string();
        let refusal = |path: &str| {
            let (content_type, body) = ("application/merge-patch+json", patch.clone());
            let answer = api.send(Method::PATCH, path, content_type, body.into(), 20)?;
            let is_refused = answer.code == 422 && text(&answer.body["message"]).contains(&cause);
            is_refused
                .then_some(())
                .ok_or_else(|| format!("{answer:?}"))
        };

        // A new voter's report takes a moment to reach the others.
        servers.wait_on(FIRST, &cause, || refusal(&format!("{OBJECT}?dryRun=All")));
        assert_eq!(refusal(OBJECT), Ok(()), "{address}");
    }

    let object = servers.answer(FIRST, OBJECT, 200);
    assert_eq!(object["spec"]["virtualIP"], json!(VIRTUAL_IP), "{object}");
    wait_for_virtual_ip(servers, VIRTUAL_IP);
}

#[test]
#[ignore = "long"]
fn full_a_new_name_reaches_the_certificate_of_every_server() {
    let (servers, new_name) = (&with_virtual_ip(), "api.example.test");
    for name in SERVERS {
        let said = serves_name(servers, name, new_name).unwrap_err();
        assert!(said.contains(&format!("not {new_name}")), "{name}: {said}");
    }

    servers.edit(&json!({"tlsSANs": [new_name]}));
    for name in SERVERS {
        wait_for_name(servers, name, new_name);
        wait_for_name(servers, name, &VIRTUAL_IP.to_string());
    }
    servers.wait_for_warnings(3, &[]);
}
