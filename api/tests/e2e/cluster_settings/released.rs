//! A running cluster of 0.6 is upgraded, rolled back and upgraded again, and no server's effective settings change unasked.

use serde_json::{Value, json};
use settings::Flags;
use types::json::{entries, items};

use super::effects;
use super::servers::{FIRST, LIMIT_S, LONG_TIMEOUT, NO_FLAGS, OBJECT, Servers};
use crate::five_hosts::install::{SERVERS, VIRTUAL_IP};
use crate::harness::cluster::reckon;
use crate::harness::wait;
use crate::released_upgrade::Release;

const DEFINITION: &str =
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/clustersettings.reckon.dev";

/// What a user sees of one server's settings, under both releases.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Effective {
    refuses_privileged_pods: bool,
    not_ready_toleration_s: u64,
}

struct Server {
    name: &'static str,
    flags: Value,
    effective: Effective,
}

#[test]
#[ignore = "long"]
fn full_equal_flags_of_0_6_become_the_settings_of_the_cluster() {
    let Some(released) = Release::V0_6.program() else {
        return;
    };
    let servers = &mut Servers::new(&SERVERS);
    let flags = json!({
        "archive": servers.archive_url("archive"), "virtualIP": VIRTUAL_IP, "defaultNotReadyToleration": "2m",
        "electionTimeout": LONG_TIMEOUT, "admissionControlConfig": effects::pod_security(),
        "auditPolicy": effects::audit_policy(), "auditLogPath": servers.etc(effects::AUDIT_LOG),
    });
    let mut all = SERVERS.map(|name| Server {
        name,
        flags: flags.clone(),
        effective: Effective {
            refuses_privileged_pods: true,
            not_ready_toleration_s: 120,
        },
    });

    upgrade_roll_back_and_upgrade(servers, &released, &all);
    for server in &all {
        check_printed_flags(servers, server.name, &flags);
    }
    servers.wait_for_warnings(3, &[]);

    servers.eventually("reckon upgrade finish");
    check_recorded(servers, &all, &flags);
    servers.wait_for_warnings(3, &[]);

    for server in &mut all {
        server.flags = NO_FLAGS.clone();
    }
    restart_each(servers, &all);
    effects::check_audit_policy(servers, FIRST);
    effects::archive_mark(servers, "without-flags");
}

#[test]
#[ignore = "long"]
fn full_unequal_flags_of_0_6_stay_and_hold_up_the_finish() {
    let Some(released) = Release::V0_6.program() else {
        return;
    };
    let servers = &mut Servers::new(&SERVERS);
    let common = json!({"electionTimeout": LONG_TIMEOUT});
    let admission = json!({"admissionControlConfig": effects::pod_security()});
    // Under 0.6 a server takes these over when it joins.
    let inherited = json!({"virtualIP": VIRTUAL_IP, "clusterCIDR": "10.60.0.0/16"});
    let of_first = merged(&[&common, &admission, &inherited]);
    let toleration = json!({"defaultNotReadyToleration": "2m"});
    let server = |name, flags, refuses_privileged_pods, not_ready_toleration_s| Server {
        name,
        flags,
        effective: Effective {
            refuses_privileged_pods,
            not_ready_toleration_s,
        },
    };
    let mut all = [
        server(FIRST, of_first.clone(), true, 300),
        server("server-2", merged(&[&common, &toleration]), false, 120),
        server("server-3", common, false, 300),
    ];

    upgrade_roll_back_and_upgrade(servers, &released, &all);
    for server in &all {
        check_printed_flags(servers, server.name, &merged(&[&server.flags, &inherited]));
    }

    let cause = "--admission-control-config-file differs between the servers (contents ";
    let said = servers.refused("reckon upgrade finish", cause);
    let values = " on server-1, not set on server-2, not set on server-3)";
    assert!(said.contains(values), "{said}");
    assert_eq!(said.matches(" differs between ").count(), 1, "{said}");
    check_unfinished(servers);

    for server in &mut all[1..] {
        server.flags = merged(&[&server.flags, &admission]);
        server.effective.refuses_privileged_pods = true;
        servers.restart(server.name, &server.flags);
    }
    servers.eventually("reckon upgrade finish");
    check_recorded(servers, &all, &of_first);
    let remaining = "server-2 overrides the cluster's settings: --default-not-ready-toleration-seconds is 2m, and \
                     spec.defaultNotReadyToleration is 5m. ";
    servers.wait_for_warnings(3, &[remaining.to_owned()]);
}

fn merged(specs: &[&Value]) -> Value {
    let fields = specs.iter().flat_map(|spec| entries(spec));
    Value::from_iter(fields.map(|(field, value)| (field.to_string(), value.clone())))
}

fn upgrade_roll_back_and_upgrade(servers: &mut Servers, released: &str, all: &[Server; 3]) {
    servers.program = released.to_owned();
    servers.init(&all[0].flags);
    for server in &all[1..] {
        servers.join(server.name, &server.flags);
    }
    wait::until("the release's format level", LIMIT_S, || {
        let status = servers.json("reckon upgrade status")?;
        (status["level"] == Release::V0_6.level())
            .then_some(())
            .ok_or_else(|| status.to_string())
    });
    check_effective(servers, all, "under 0.6");
    check_each_leader_holds_the_virtual_ip(servers);

    for program in [reckon(), released, reckon()] {
        servers.program = program.to_owned();
        restart_each(servers, all);
        check_unfinished(servers);
    }
}

/// One at a time, with the present program.
fn restart_each(servers: &Servers, all: &[Server; 3]) {
    for Server { name, flags, .. } in all {
        servers.restart(name, flags);
        check_effective(
            servers,
            all,
            &format!("once {name} runs {}", servers.program),
        );
    }
    check_each_leader_holds_the_virtual_ip(servers);
}

fn check_effective(servers: &Servers, all: &[Server; 3], when: &str) {
    for server in all {
        let pod = effects::admitted_pod(servers, server.name);
        let mut tolerations = items(&pod["spec"]["tolerations"]).iter();
        let not_ready = tolerations.find(|it| it["key"] == "node.kubernetes.io/not-ready");
        let seconds = not_ready.and_then(|it| it["tolerationSeconds"].as_u64());

        let found = Effective {
            refuses_privileged_pods: effects::refuses_privileged_pods(servers, server.name),
            not_ready_toleration_s: seconds.unwrap_or_else(|| panic!("no toleration: {pod}")),
        };
        assert_eq!(found, server.effective, "{}, {when}", server.name);
    }
}

fn check_each_leader_holds_the_virtual_ip(servers: &Servers) {
    for name in SERVERS {
        servers.wait_on(name, "the virtual IP", || {
            let holders = servers.holders(VIRTUAL_IP);
            if holders == [name] {
                return Ok(());
            }
            let transfer = servers.try_run(&format!("reckon member transfer-leader {name}"));
            Err(format!("it is held by {holders:?} after {transfer:?}"))
        });
        effects::wait_for_virtual_ip(servers, VIRTUAL_IP);
    }
}

/// The log has nothing that 0.6 would misread.
fn check_unfinished(servers: &Servers) {
    let status = servers.json("reckon upgrade status").unwrap();
    assert_eq!(status["level"], Release::V0_6.level(), "{status}");
    for path in [OBJECT, DEFINITION] {
        servers.answer(FIRST, path, 404);
    }
}

/// Nothing can be inherited yet, so the printed command must have all of that server's flags.
fn check_printed_flags(servers: &Servers, name: &str, expected: &Value) {
    let url = servers.url(name);
    let printed = servers.eventually(&format!("reckon token create server --server {url} 2>&1"));
    let words = printed.split_whitespace().map(|it| it.trim_matches('\''));
    let found = Flags::of_arguments(words.filter(|it| it.starts_with("--")));

    let found = found.only(|flag| flag.setting().is_some());
    let expected = servers.flags(name, expected);
    assert_eq!(found.arguments(), expected, "{name}: {printed}");
}

/// The object has exactly `spec`, and so no default.
fn check_recorded(servers: &Servers, all: &[Server; 3], spec: &Value) {
    for server in all {
        servers.wait_for_spec(server.name, spec);
    }
    check_effective(servers, all, "after the finish");
    check_each_leader_holds_the_virtual_ip(servers);
}
