//! `reckon server --init` and `--join`, tokens, kubeconfigs, and `status` and `verify` through a kubeconfig of one server.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::harness::cluster::said_by;
use crate::harness::site::{Site, admin_of, stdout};

fn column(rows: &Value, field: &str) -> Vec<Value> {
    let rows = rows.as_array().unwrap().iter();
    let mut column: Vec<Value> = rows.map(|row| row[field].clone()).collect();
    column.sort_by_key(Value::to_string);
    column
}

#[test]
#[ignore = "system"]
fn servers_join_with_one_command_and_outlive_the_first() {
    let site = Site::new();
    let mut first = site.server(1, "--init --cluster-cidr 10.60.0.0/16");
    let token = site.read("server-1/server-token");
    let mut second = site.server(2, &format!("--join {} --token {token}", site.url(1)));
    fs::write(site.path("token"), &token).unwrap();
    let file = format!("join = ['{}']\ntoken-file = 'token'", site.url(1));
    fs::write(site.path("server.toml"), file).unwrap();
    let mut third = site.server(3, "--config server.toml");
    site.wait_for_voters(1, 3);
    for file in [
        "1/server-token",
        "1/agent-token",
        "3/admin.kubeconfig",
        "3/pki/ca.key",
    ] {
        let metadata = site.path(&format!("server-{file}")).metadata().unwrap();
        assert_eq!(metadata.permissions().mode() & 0o777, 0o600, "{file}");
    }
    let names = ["server-1", "server-2", "server-3"];
    assert_eq!(
        column(&site.admin_json(2, "status")["members"], "name"),
        names
    );
    let verified = site.admin_json(3, "verify");
    assert_eq!(column(&verified["servers"], "server"), names);
    assert_eq!(column(&verified["servers"], "ok"), [true; 3]);

    site.admin(2, &format!("token delete {token}"));
    fs::remove_file(site.path("token")).unwrap();
    first.stop(Signal::SIGKILL);
    let unreachable = format!("server-1 ({}) is unreachable", site.url(1));
    for command in ["status", "verify"] {
        let said = site.admin(2, command);
        assert!(said.contains(&unreachable), "{said}");
    }
    assert_eq!(
        site.admin_json(2, "verify")["unreachable"],
        json!(["server-1"])
    );

    // The same commands work without the token and without the first server.
    for server in [&mut second, &mut third] {
        server.stop(Signal::SIGKILL);
        server.start_again();
    }
    site.wait_for_voters(2, 2);
    let created = site.admin_json(2, "token create server");
    // The reserve comes from the environment. The pod range is inherited, so it is not printed.
    assert_eq!(created["flags"], json!(["--disk-reserve=104857600"]));
    let later = created["token"].as_str().unwrap();
    let through = format!("{},{}", site.url(1), site.url(3));
    let fourth = site.server(
        4,
        &format!("--join {through} --token {later} --node-grace 9"),
    );
    site.wait_for_voters(4, 3);
    fourth.wait_for_line(&[
        "inheriting from ClusterSettings",
        "--cluster-cidr=10.60.0.0/16",
    ]);
    let status = site.admin(4, "status");
    let warning = "server-4 overrides the cluster's settings: --node-grace is 9s";
    assert!(status.contains(warning), "{status}");

    first.start_again();
    site.wait_for_voters(1, 4);
    assert_eq!(site.read("server-1/server-token"), token);
    let roles = column(&site.admin_json(1, "token list")["tokens"], "role");
    assert_eq!(roles, ["agent", "server"]);
    for server in [first, second, third] {
        let log = server.log();
        assert!(
            !log.contains("certificate check failed") && !log.contains(&token),
            "{log}"
        );
    }
}

#[test]
fn wrong_tokens_names_and_directories_are_refused() {
    let site = Site::new();
    let (mut first, _other_cluster) = (site.server(1, "--init"), site.server(2, "--init"));
    let token = site.read("server-1/server-token");
    let agents = site.read("server-1/agent-token");
    let short = site.admin(1, "token create server --ttl 1");
    let join = |name: &str, token: &str| {
        let (listen, url) = (site.address(3), site.url(1));
        format!(
            "server --name {name} --data-dir new --listen {listen} --join {url} --token {token}"
        )
    };
    std::thread::sleep(std::time::Duration::from_millis(1_100));
    for (name, token, cause) in [
        ("new", "nonsense", "the token is malformed"),
        ("new", &agents, "this token is for agents"),
        (
            "new",
            &agents.replace("agent-", "server-"),
            "unknown, expired or deleted",
        ),
        ("new", &short, "expired at"),
        (
            "new",
            &site.read("server-2/server-token"),
            "its CA certificate does not match the token",
        ),
        ("server-1", &token, "is already a member"),
        ("New", &token, "use another --name"),
    ] {
        site.refused(&join(name, token), cause);
    }
    assert!(!site.path("new/pki/ca.key").exists());
    let members = site.admin_json(1, "member list");
    assert_eq!(column(&members["members"], "name"), ["server-1"]);
    let agent = format!(
        "agent --data-dir agent --server {} --token {token}",
        site.url(1)
    );
    site.refused(&agent, "this token is for servers");
    for command in ["server --init", "up --agents 0"] {
        let line = format!("{command} --data-dir new --cluster-cidr 10.96.0.0/12");
        site.refused(&line, "overlaps the Service range");
    }
    fs::write(site.path("typo.toml"), "nmae = 'a'").unwrap();
    site.refused("agent --config typo.toml", "unknown key 'nmae'");

    site.read("server-1/pki/initialized");
    first.stop(Signal::SIGTERM);
    let again = "server --init --data-dir server-1";
    site.refused(&format!("{again} --advertise 127.0.0.99"), "to move it");
    fs::create_dir(site.path("wiped")).unwrap();
    fs::rename(site.path("server-1/pki"), site.path("wiped/pki")).unwrap();
    site.refused(again, "was not created with --init");
    site.refused(
        "server --init --data-dir wiped",
        "certificates but not its log",
    );
}

#[test]
#[ignore = "system"]
fn certificates_have_the_extra_names_and_users_get_kubeconfigs() {
    let site = Site::new();
    // Without --listen and --advertise, the server chooses the address of the default route.
    let mut first = site.start("first", "server --init --name server-1 --data-dir server-1");
    site.read("server-1/server-token");
    let address = &site.admin_json(1, "member list")["members"][0]["address"];
    assert_eq!(address, "192.0.2.1:6443");
    let is_served = |name: &str| {
        let output = site.kubectl(&format!("get ns --tls-server-name {name} {}", admin_of(1)));
        output.status.success()
    };
    for name in [
        "10.96.0.1",
        "kubernetes",
        "kubernetes.default.svc.cluster.local",
    ] {
        assert!(is_served(name), "{name}");
    }
    assert!(!is_served("lb.test"));
    first.stop(Signal::SIGTERM);
    let line = "server --init --data-dir server-1 --tls-san LB.test,127.0.0.50";
    let _first = site.start("again", line);
    site.wait_for_voters(1, 1);
    assert!(is_served("lb.test"));

    let asked =
        "--user alice --group a --group system:masters --group c --server https://127.0.0.50:6443";
    let kubeconfig = site.admin(1, &format!("kubeconfig {asked}"));
    assert!(
        kubeconfig.contains("https://127.0.0.50:6443"),
        "{kubeconfig}"
    );
    fs::write(site.path("alice"), kubeconfig).unwrap();
    let whoami = stdout(site.kubectl("auth whoami -o json --kubeconfig alice"));
    let user = &serde_json::from_str::<Value>(&whoami).unwrap()["status"]["userInfo"];
    let groups = ["a", "system:masters", "c", "system:authenticated"];
    assert_eq!(
        (&user["username"], &user["groups"]),
        (&json!("alice"), &json!(groups))
    );
    let status = stdout(site.run("status --kubeconfig alice"));
    let (table, _) = status.split_once("\n\n").unwrap();
    assert_eq!(table.matches("server-1").count(), 1, "{status}");

    let bob = site.run(&format!("kubeconfig --user bob {}", admin_of(1)));
    assert!(said_by(&bob).contains("kubectl create rolebinding"));
    fs::write(site.path("bob"), stdout(bob)).unwrap();
    for (command, resource) in [
        ("token create agent", "tokens"),
        (
            "kubeconfig --user eve --group system:masters",
            "certificates",
        ),
    ] {
        site.refused(
            &format!("{command} --kubeconfig bob"),
            &format!("User \"bob\" cannot create resource \"{resource}\""),
        );
    }
}

#[test]
#[ignore = "system"]
fn a_restored_or_recovered_directory_starts_with_the_usual_command() {
    let site = Site::new();
    let mut first = site.server(1, "--init");
    let token = site.read("server-1/server-token");
    let mut second = site.server(2, &format!("--join {} --token {token}", site.url(1)));
    site.wait_for_voters(1, 2);
    stdout(site.kubectl(&format!("create configmap kept {}", admin_of(2))));
    let backup = format!("file://{}", site.path("backup").display());
    site.admin(1, &format!("backup create --to {backup}"));
    first.stop(Signal::SIGKILL);
    second.stop(Signal::SIGKILL);

    stdout(site.run("server --recover-from-disk --data-dir server-2"));
    second.start_again();
    site.wait_for_kubectl(&format!("get configmaps {}", admin_of(2)), "kept");
    second.stop(Signal::SIGKILL);

    stdout(site.run(&format!(
        "recover --without-nodes --backup {backup} --data-dir restored"
    )));
    fs::create_dir(site.path("restored/pki")).unwrap();
    for file in ["pki/ca.crt", "pki/ca.key"] {
        fs::copy(
            site.path("server-1").join(file),
            site.path("restored").join(file),
        )
        .unwrap();
    }
    let line = format!(
        "server --init --name new --data-dir restored --listen {}",
        site.address(1)
    );
    let _restored = site.start("restored", &line);
    // The old kubeconfig still works.
    site.wait_for_kubectl(&format!("get configmaps {}", admin_of(1)), "kept");
    let token = site.read("restored/server-token");
    let _third = site.server(3, &format!("--join {} --token {token}", site.url(1)));
    site.wait_for_voters(3, 2);
}

/// The released server leads throughout, and applies the records of tokens.
#[test]
#[ignore = "long"]
fn full_servers_join_a_cluster_that_a_released_server_leads() {
    let Some(released) = prerequisites::build("released", "RECKON_RELEASED_0_6") else {
        return;
    };
    let mut site = Site::new();
    let current = std::mem::replace(&mut site.program, released.into());
    let up = site.start("up", "up --agents 0 --servers 1 --data-dir server-1");
    up.wait_for_line(&["ready:"]);
    site.program = current;
    let old = "https://127.0.0.1:6443";
    let added = site.admin_json(
        1,
        &format!("member add server-2 {} --promote", site.address(2)),
    );
    let invitation = added["token"].as_str().unwrap();
    let ca_key = "--ca-key server-1/pki/ca.key";
    let _second = site.server(2, &format!("--join {old} --token {invitation} {ca_key}"));
    site.wait_for_voters(1, 2);

    let kubeconfig = site.read("server-1/admin.kubeconfig");
    fs::write(
        site.path("server-2/admin.kubeconfig"),
        kubeconfig.replace(old, &site.url(2)),
    )
    .unwrap();
    let token = site.admin(2, "token create server");
    let _third = site.server(3, &format!("--join {old},{} --token {token}", site.url(2)));
    site.wait_for_voters(3, 3);
    assert_eq!(site.admin_json(3, "status")["leader"], "server-1");
    assert_eq!(
        column(&site.admin_json(1, "verify")["servers"], "ok"),
        [true; 3]
    );
}
