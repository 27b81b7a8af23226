//! Runs the scripts of `api/tests/adoption`: mirror, import and export, against a real Kubernetes.

use prerequisites::program;

use crate::harness::cluster::reckon;
use crate::script::passes;

fn run(script: &str, arguments: &[&str], needed: &[&str]) {
    if ["kube-apiserver", "etcd"]
        .iter()
        .chain(needed)
        .all(|name| program(name).is_some())
    {
        passes(
            &format!("adoption/{script}"),
            &[&[reckon()], arguments].concat(),
        );
    }
}

#[test]
#[ignore = "system"]
fn a_mirror_equals_its_source_and_undoes_a_rollout() {
    run("mirror.py", &["short"], &[]);
}

#[test]
#[ignore = "long"]
fn full_a_mirror_equals_its_source_and_undoes_a_rollout() {
    run("mirror.py", &["full"], &[]);
}

#[test]
#[ignore = "long"]
fn full_history_on_a_mirror_leads_to_the_synced_commit() {
    run("synced.py", &[], &["duckdb"]);
}

#[test]
#[ignore = "system"]
fn a_mirror_of_0_6_opens_and_goes_on_recording() {
    run("released_mirror.py", &["6ac9190b"], &[]);
}

#[test]
#[ignore = "long"]
fn full_a_mirror_of_0_5_opens_and_goes_on_recording() {
    run("released_mirror.py", &["e0069305"], &[]);
}

#[test]
#[ignore = "long"]
fn full_a_mirror_of_0_4_opens_and_goes_on_recording() {
    run("released_mirror.py", &["e1447dfc"], &[]);
}

#[test]
#[ignore = "long"]
fn full_a_mirror_of_0_3_opens_and_goes_on_recording() {
    run("released_mirror.py", &["ba7ad3fa"], &[]);
}

#[test]
#[ignore = "long"]
fn full_a_mirror_of_a_quiet_source_has_no_gap() {
    run("quiet.py", &[], &[]);
}

#[test]
#[ignore = "long"]
fn full_the_trial_page_and_the_chart_work() {
    run("try", &[], &["kubelet", "helm"]);
}

#[test]
#[ignore = "long"]
fn full_a_cluster_moves_in_and_out_without_a_restart() {
    run("migrate", &[], &["kubelet"]);
}

#[test]
#[ignore = "long"]
fn full_the_mirror_benchmark_reports() {
    run(
        "benchmark.py",
        &["--pods=600", "--rate=20", "--seconds=30"],
        &[],
    );
}

#[test]
#[ignore = "system"]
fn a_mirror_gives_back_what_a_newer_source_accepted() {
    run("newer.py", &[], &[]);
}

#[test]
#[ignore = "long"]
fn full_apply_to_guards_its_writes_and_links_new_uids() {
    run("apply_to.py", &[], &[]);
}

#[test]
#[ignore = "long"]
fn full_a_user_of_two_namespaces_finds_and_undoes_a_change_through_a_proxy() {
    run("limited.py", &[], &["helm"]);
}

#[test]
#[ignore = "long"]
fn full_a_mirror_names_authors_and_times_no_more_surely_than_it_knows() {
    run("authors.py", &[], &["helm"]);
}

#[test]
#[ignore = "long"]
fn full_a_worker_joins_an_imported_kubeadm_cluster() {
    run("kubeadm", &[], &["kubelet"]);
}
