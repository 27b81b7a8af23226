//! After an edit of a setting that takes effect at a start, `reckon status` names each server until it has restarted.

use serde_json::json;

use super::servers::{LONG_TIMEOUT, NO_FLAGS, Servers};
use crate::five_hosts::install::SERVERS;

#[test]
#[ignore = "long"]
fn full_status_names_the_servers_that_need_a_restart() {
    let servers = Servers::new(&SERVERS);
    servers.init(NO_FLAGS);
    for name in &SERVERS[1..] {
        servers.join(name, NO_FLAGS);
    }
    servers.wait_for_warnings(3, &[]);

    servers.edit(&json!({"electionTimeout": LONG_TIMEOUT}));
    let warnings = SERVERS.map(|name| {
        format!(
            "{name} needs a restart for the cluster's settings (spec.electionTimeout). Restart it once 'reckon member can-stop {name}' agrees"
        )
    });
    for (restarted, name) in SERVERS.into_iter().enumerate() {
        servers.wait_for_warnings(3, &warnings[restarted..]);
        servers.run(&format!("reckon member can-stop {name} --wait 2m"));
        servers.restart(name, NO_FLAGS);

        let line = servers.inherited(name);
        let flag = format!("--election-timeout={LONG_TIMEOUT}");
        assert!(line.contains(&flag), "{name}: {line}");
    }
    servers.wait_for_warnings(3, &[]);
}
