//! A restore that was confirmed during an upgrade keeps its token, which a server of 0.6 refuses.

use super::Release;
use super::never_raised::Servers;
use crate::harness::cluster::reckon;
use crate::harness::terminal::Terminal;

#[test]
#[ignore = "long"]
fn full_a_confirmation_passes_a_server_of_0_6_and_is_never_dropped() {
    let Some(released) = &Release::V0_6.program() else {
        return;
    };
    let mut servers = Servers::new();
    for number in 1..=3 {
        servers.start(number, released, &[]);
    }
    servers.cluster.wait_until_serving(1);

    // The program of server 1 for the dry run, that of server 3 for the undo, and what the undo says.
    for (first, third, expected) in [
        (&**released, &**released, "Undone"),
        (reckon(), released, "a server of 0.6 cannot"),
        (reckon(), reckon(), "Undone"),
    ] {
        servers.replace(1, first);
        let cluster = &servers.cluster;
        let version = "-o=jsonpath={.metadata.resourceVersion}";
        cluster.kubectl(&["delete", "configmap", "mistake", "--ignore-not-found"]);
        let mistake = cluster.kubectl(&["create", "configmap", "mistake", version]);
        let mut terminal = Terminal::start(cluster, &format!("undo {mistake}"));
        terminal.question();

        servers.replace(1, released);
        servers.replace(3, third);
        terminal.answer("y");
        let (has_succeeded, said) = terminal.end();

        let arguments = ["get", "configmap", "mistake", "--ignore-not-found"];
        let is_undone = servers.cluster.kubectl(&arguments).is_empty();
        assert!(said.contains(expected), "{said}");
        assert_eq!([has_succeeded, is_undone], [expected == "Undone"; 2]);
    }
}
