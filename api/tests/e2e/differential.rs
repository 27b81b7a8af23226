//! Runs of the differential judge, which compares Reckon with a real Kubernetes control plane on new seeds.

use prerequisites::program;

use crate::harness::cluster::reckon;
use crate::script::{long_tests, passes};

/// The judge goes through the families in turn, so each count is a multiple of their number.
const CONTROLLERS: &str = "controllers:120";
const SCHEDULER: &str = "scheduler:104";

fn judge(cases: &str) {
    if program("kube-apiserver").is_some() && program("etcd").is_some() {
        passes("differential/judge.py", &[reckon(), cases]);
    }
}

long_tests! {
    full_controllers_1: judge(CONTROLLERS),
    full_controllers_2: judge(CONTROLLERS),
    full_controllers_3: judge(CONTROLLERS),
    full_controllers_4: judge(CONTROLLERS),
    full_controllers_5: judge(CONTROLLERS),
    full_scheduler_1: judge(SCHEDULER),
    full_scheduler_2: judge(SCHEDULER),
    full_mutated_requests: judge("requests:100"),
    full_a_bad_value_in_each_field: judge("sweep"),
    full_injected_faults_are_noticed: judge("faults"),
}
