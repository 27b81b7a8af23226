//! A recovery keeps the cluster's settings, on a machine that has neither an old address nor the files that they name.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::{Value, json};
use settings::table;

use super::effects::{self, AUDIT_LOG, POD_SECURITY_REFUSAL, PRIVILEGED_POD};
use super::servers::{FIRST, LONG_TIMEOUT, NO_FLAGS, Servers};
use super::services::{Services, WEBHOOK_FILE};
use crate::five_hosts::install::VIRTUAL_IP;

const SPARE: &str = "spare";

/// `reckon recover` on that host.
pub fn recover(
    servers: &Servers,
    name: &str,
    archive: &str,
    flags: &str,
) -> Result<String, String> {
    let line = format!(
        "reckon recover --backup {archive} --recovery-key-file recovery.key --data-dir {name}/data {flags}"
    );
    servers.try_run_on(name, &line)
}

/// Starts the first server by the configuration file that the recovery has written, which must leave the settings to the cluster.
pub fn start_recovered(servers: &Servers, name: &str) {
    spawn_recovered(servers, name);
    servers.wait_until_ready(name);
}

fn spawn_recovered(servers: &Servers, name: &str) {
    let found = servers.run(&format!(
        "grep -lx 'init = true' {name}/data/settings/*/server.toml"
    ));
    let path = found.trim();
    let text = fs::read_to_string(servers.hosts.path(path)).expect(path);
    let config: toml::Table = toml::from_str(&text).unwrap();
    let has_setting = table::all().any(|it| config.contains_key(it.flag));
    assert!(!has_setting, "{path} has a flag of the cluster:\n{text}");

    servers.spawn(name, &format!("--config {path}"));
}

/// One server with a virtual IP, Pod Security, an audit log and a credential file. All of it is in the archive.
fn start_archived(servers: &Servers, services: &Services) -> Value {
    let spec = json!({
        "archive": servers.archive_url("archive"), "virtualIP": VIRTUAL_IP, "electionTimeout": LONG_TIMEOUT,
        "admissionControlConfig": effects::pod_security(),
        "auditPolicy": effects::audit_policy(), "auditLogPath": servers.etc(AUDIT_LOG),
        "authenticationTokenWebhookConfigFile": servers.etc(WEBHOOK_FILE),
    });
    servers.put(FIRST, WEBHOOK_FILE, &services.kubeconfig());
    servers.init(&spec);

    servers.eventually("reckon kubeconfig --user ann --group system:masters > ann");
    effects::archive_mark(servers, "old");
    spec
}

#[test]
#[ignore = "long"]
fn full_old_kubeconfigs_and_plain_joins_work_after_a_recovery_at_another_address() {
    let servers = &Servers::new(&[FIRST, SPARE, "server-2"]);
    let services = Services::start();
    let spec = start_archived(servers, &services);
    servers.lose(FIRST);

    let printed = recover(servers, SPARE, &servers.archive_url("archive"), "").unwrap();
    let [old, new] = [FIRST, SPARE].map(|name| servers.hosts.host(name).address);
    let file = servers.etc(WEBHOOK_FILE);
    for expected in [
        format!("{old}:6443 is not this machine's, so the first server takes {new}:6443."),
        format!("--virtual-ip={VIRTUAL_IP}"),
        format!("Wrote back {file}."),
        format!("Every other server needs these files at the same paths: {file}."),
    ] {
        assert!(printed.contains(&expected), "no {expected:?}:\n{printed}");
    }
    let written = servers.etc_of(SPARE, WEBHOOK_FILE);
    assert_eq!(fs::read_to_string(&written).unwrap(), services.kubeconfig());
    let mode = fs::metadata(&written).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "{written} has the mode {mode:o}");

    start_recovered(servers, SPARE);
    effects::wait_for_virtual_ip(servers, VIRTUAL_IP);
    for kubeconfig in ["kubeconfig", "ann"] {
        let mark = servers.eventually(&format!(
            "kubectl --kubeconfig {kubeconfig} get namespace default -o jsonpath={{.metadata.annotations.mark}}"
        ));
        assert_eq!(mark, "old", "through {kubeconfig}");
    }

    servers.put("server-2", WEBHOOK_FILE, &services.kubeconfig());
    servers.join("server-2", NO_FLAGS);
    for name in [SPARE, "server-2"] {
        servers.wait_for_spec(name, &spec);
        effects::check_pod_security(servers, name);
        effects::wait_for_name(servers, name, &VIRTUAL_IP.to_string());
    }
    servers.wait_for_warnings(2, &[]);
    effects::archive_mark(servers, "new");
}

#[test]
#[ignore = "long"]
fn full_a_recovery_across_a_change_of_settings_needs_a_choice() {
    // Each host is named after its choice.
    let servers = &Servers::new(&[FIRST, "moment", "end"]);
    servers
        .init(&json!({"archive": servers.archive_url("archive"), "electionTimeout": LONG_TIMEOUT}));
    servers.edit(&json!({"nodeGrace": "50s"}));
    let moment = effects::archive_mark(servers, "before");

    let archive = servers.archive_url("moved");
    let flags =
        json!({"archive": archive, "virtualIP": VIRTUAL_IP, "electionTimeout": LONG_TIMEOUT});
    let with_grace = |grace: &str| {
        let mut spec = flags.clone();
        spec["nodeGrace"] = json!(grace);
        spec
    };
    servers.stop(FIRST);
    servers.run("mv archive moved");
    servers.start(FIRST, &flags);
    servers.wait_for_spec(FIRST, &with_grace("50s"));
    servers.edit(&json!({"nodeGrace": "1m"}));
    effects::archive_mark(servers, "after");
    servers.lose(FIRST);

    let difference = "\n  spec.nodeGrace: 50s at the moment, 1m at the end\n";
    for choice in ["moment", "end"] {
        let said = recover(servers, choice, &archive, &format!("--at {moment}")).unwrap_err();
        assert!(said.contains(difference), "{said}");
        assert_eq!(said.matches(" at the moment, ").count(), 1, "{said}");
        let advice = "choose with --settings=moment or --settings=end";
        assert!(said.contains(advice), "{said}");

        let chosen = format!("--at {moment} --settings={choice}");
        let printed = recover(servers, choice, &archive, &chosen).unwrap();
        assert!(printed.contains(difference), "{printed}");
    }

    for (choice, grace) in [("moment", "50s"), ("end", "1m")] {
        start_recovered(servers, choice);
        servers.wait_for_spec(choice, &with_grace(grace));
        effects::check_mark(servers, choice, "before");
        effects::wait_for_virtual_ip(servers, VIRTUAL_IP);
        let status = servers.answer(choice, "/reckon/v1/status", 200);
        assert_eq!(status["archive"]["url"], archive, "{status}");
        servers.stop(choice);
    }
}

#[test]
#[ignore = "long"]
fn full_a_drill_takes_no_archive_audit_log_or_virtual_ip() {
    let servers = &Servers::new(&[FIRST, SPARE]);
    start_archived(servers, &Services::start());
    let archived_clusters = names_in(servers.hosts.path("archive"));

    recover(servers, SPARE, &servers.archive_url("archive"), "--drill").unwrap();
    spawn_recovered(servers, SPARE);
    // A drill listens on its host's loopback.
    let kubectl = |arguments: &str| {
        let line = format!("kubectl --kubeconfig {SPARE}/data/admin.kubeconfig {arguments}");
        servers.try_run_on(SPARE, &line)
    };
    let eventually = |arguments: &str| servers.wait_on(SPARE, arguments, || kubectl(arguments));
    eventually("get --raw /readyz");

    let kubeconfig = servers.run(&format!("grep server: {SPARE}/data/admin.kubeconfig"));
    let is_local = kubeconfig.lines().all(|it| it.contains("127.0.0.1:16443"));
    assert!(is_local, "the drill's kubeconfig has:\n{kubeconfig}");
    let inherited = servers.inherited(SPARE);
    for flag in ["--archive", "--audit-", "--virtual-ip"] {
        assert!(!inherited.contains(flag), "{inherited}");
    }
    let status: Value = serde_json::from_str(&eventually("get --raw /reckon/v1/status")).unwrap();
    assert!(status["archive"].is_null(), "{status}");

    // It has the other settings.
    eventually("run plain --image=none --dry-run=server");
    let said = kubectl(PRIVILEGED_POD).unwrap_err();
    assert!(said.contains(POD_SECURITY_REFUSAL), "{said}");

    // The cluster in use would audit this request.
    eventually("get configmaps");
    effects::archive_mark(servers, "during-the-drill");
    effects::wait_for_virtual_ip(servers, VIRTUAL_IP);
    assert_eq!(servers.holders(VIRTUAL_IP), [FIRST]);
    servers.stop(SPARE);
    let left = names_in(servers.etc_of(SPARE, ""));
    assert!(left.is_empty(), "the drill has left {left:?} on its host");
    assert_eq!(names_in(servers.hosts.path("archive")), archived_clusters);
}

fn names_in(folder: impl AsRef<Path>) -> BTreeSet<String> {
    let entries = fs::read_dir(folder).unwrap().map(Result::unwrap);
    entries
        .map(|it| it.file_name().to_string_lossy().into_owned())
        .collect()
}
