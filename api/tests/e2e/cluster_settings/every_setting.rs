//! Every setting is given to the first server only. It stays in force while all three servers are replaced, and after a recovery.

use serde_json::Value;
use settings::Settings;
use settings::table::{ADMISSION_CONFIG, AUDIT_POLICY, AUTHENTICATION_CONFIG};

use super::effects;
use super::recovery::{recover, start_recovered};
use super::servers::{FIRST, LIMIT_S, NO_FLAGS, Servers};
use super::services::Services;
use super::values::{self, Places};
use crate::five_hosts::install::{SERVERS, VIRTUAL_IP};
use crate::harness::wait;

const SUCCESSORS: [&str; 3] = ["server-4", "server-5", "server-6"];
/// It has none of the credential files.
const SPARE: &str = "spare";

#[test]
#[ignore = "long"]
fn full_every_setting_outlives_all_servers() {
    outlives_all_servers(|[most, _]| most);
}

#[test]
#[ignore = "long"]
fn full_the_settings_that_exclude_others_outlive_all_servers() {
    outlives_all_servers(|[_, alternatives]| alternatives);
}

fn outlives_all_servers(choose: fn([Value; 2]) -> Value) {
    let with_files = [SERVERS, SUCCESSORS].concat();
    let servers = &Servers::new(&[&with_files[..], &[SPARE]].concat());
    let services = &Services::start();
    let archive = servers.archive_url("archive");
    let spec = &choose(values::specs(&Places {
        etc: servers.etc(""),
        archive: archive.clone(),
        issuer: services.url.clone(),
        issuer_ca: services.ca_pem(),
    }));
    for (file, contents) in values::credential_files(services) {
        for name in &with_files {
            servers.put(name, file, &contents);
        }
    }

    servers.init(spec);
    for name in &SERVERS[1..] {
        servers.join(name, NO_FLAGS);
    }
    check_in_force(servers, services, &SERVERS, spec);
    effects::archive_mark(servers, "first");

    for (old, new) in SERVERS.into_iter().zip(SUCCESSORS) {
        servers.join(new, NO_FLAGS);
        remove(servers, old);
    }
    check_in_force(servers, services, &SUCCESSORS, spec);
    effects::archive_mark(servers, "replaced");

    for name in SUCCESSORS {
        servers.lose(name);
    }
    recover(servers, SPARE, &archive, "").unwrap();
    start_recovered(servers, SPARE);
    effects::check_mark(servers, SPARE, "replaced");
    check_in_force(servers, services, &[SPARE], spec);
    effects::archive_mark(servers, "recovered");
}

/// The answer to a removal may be lost when the virtual IP moves.
fn remove(servers: &Servers, name: &str) {
    wait::until(&format!("the removal of {name}"), LIMIT_S, || {
        if servers.role(name)?.is_none() {
            return Ok(());
        }
        servers.try_run(&format!("reckon member remove {name}"))?;
        Err(format!("{name} was still a member"))
    });
    servers.lose(name);
}

/// `names` are the hosts of all members.
fn check_in_force(servers: &Servers, services: &Services, names: &[&str], spec: &Value) {
    let (settings, _) = Settings::read(spec);
    for &name in names {
        servers.wait_until_ready(name);
        servers.wait_for_spec(name, spec);
        if name != FIRST {
            check_inherited(servers, name, &settings);
        }
        check_effects(servers, services, name, &settings);
    }

    effects::wait_for_virtual_ip(servers, VIRTUAL_IP);
    servers.wait_for_warnings(names.len(), &[]);
}

fn check_inherited(servers: &Servers, name: &str, settings: &Settings) {
    let line = servers.inherited(name);
    for (setting, _) in settings.iter() {
        let flag = format!("--{}={}", setting.flag, settings.shown(setting));
        assert!(line.contains(&flag), "{name} lacks {flag}: {line}");
    }
}

fn check_effects(servers: &Servers, services: &Services, name: &str, settings: &Settings) {
    for served in settings.served_names() {
        effects::wait_for_name(servers, name, &served);
    }
    if settings.has(&ADMISSION_CONFIG) {
        effects::check_pod_security(servers, name);
    }
    if settings.has(&AUTHENTICATION_CONFIG) {
        effects::check_oidc(servers, name, services);
    }
    if settings.has(&AUDIT_POLICY) {
        effects::check_audit_policy(servers, name);
    }
}
