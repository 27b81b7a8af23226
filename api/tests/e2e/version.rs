//! The program's version and commit, wherever an operator looks for them.

use crate::harness::cluster::{Cluster, Options, said_by};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The checkout's commit, as the build script found it.
pub fn commit() -> &'static str {
    let commit = option_env!("RECKON_COMMIT");
    let is_checkout = std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../../.git")
        .exists();
    assert!(
        commit.is_some() || !is_checkout,
        "the build found no commit"
    );
    commit.unwrap_or("unknown")
}

#[test]
#[ignore = "system"]
fn client_and_servers_report_version_and_commit() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &[],
    });
    let commit = commit();
    let report = cluster.reckon_json(&["version"]);
    for program in [&report, &report["server"]] {
        assert_eq!([&program["version"], &program["commit"]], [VERSION, commit]);
    }
    assert!(cluster.reckon_json(&["version", "--client"])["server"].is_null());
    let text = said_by(&cluster.reckon(&["version"]));
    assert!(
        text.contains(&format!("\nserver {VERSION} (commit {commit}")),
        "{text}"
    );
    assert_eq!(
        cluster.kubectl_json(&["version"])["serverVersion"]["gitCommit"],
        commit
    );
    let status = cluster.status();
    for member in [0, 1, 2].map(|index| &status["members"][index]) {
        assert_eq!([&member["version"], &member["commit"]], [VERSION, commit]);
    }
    let series = format!("reckon_build_info{{version=\"{VERSION}\",commit=\"{commit}\"}}");
    assert_eq!(cluster.api(1).metric(&series), 1.0);

    cluster.stop();
    let output = cluster.reckon(&["version"]);
    let text = said_by(&output);
    assert!(output.status.success(), "{text}");
    assert!(
        output
            .stdout
            .starts_with(format!("reckon {VERSION} linux/").as_bytes()),
        "{text}"
    );
    assert!(
        text.contains("failed to read the server's version"),
        "{text}"
    );
}
