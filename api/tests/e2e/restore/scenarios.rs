//! The scenarios about restores and quantities in `../shared/findings/scenarios`.

use crate::cluster::{Cluster, Options, said_by};
use crate::findings;

const SCENARIOS: [&str; 5] = [
    "15-restore-service-ports.sh",
    "17-restore-owned.sh",
    "18-restore-deleted-namespace.sh",
    "19-restore-time-zones.sh",
    "03-quantities.sh",
];

#[test]
fn restore_scenarios_exit_with_0() {
    let Some(folder) = findings::scenarios() else {
        return;
    };
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &[],
    });
    let outputs = findings::pass(&cluster, &folder, SCENARIOS);
    let said = said_by(&outputs[2]);
    for part in [
        "Waiting for the deletion of namespaces/",
        "did not go within 30 s",
        "the restore is incomplete",
    ] {
        assert!(said.contains(part), "{said}");
    }
    cluster.stop();
}
