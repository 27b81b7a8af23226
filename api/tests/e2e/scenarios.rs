//! The shell scripts of `scenarios/`, most of them written from public bug reports. Each is a test with a cluster of its own.

use std::path::Path;
use std::process::Command;

use crate::harness::cluster::{Cluster, Options, reckon, run, said_by};
use crate::harness::image;
use crate::script::{TESTS, passes};

/// The version of the test image that the scripts' pods run.
const IMAGE_VERSION: &str = "v1";

macro_rules! scenarios {
    ($($name:ident: $script:literal with $cluster:ident $(, needs $tool:literal)?;)*) => {$(
        #[test]
        #[ignore = "system"]
        fn $name() {
            $(let Some(_) = prerequisites::program($tool) else { return };)?
            pass($cluster(), $script);
        }
    )*};
}

scenarios! {
    a_time_means_the_same_in_every_zone: "19-restore-time-zones.sh" with simulated_nodes;
    full_the_printed_commands_bring_back_a_held_workload: "restore-waits-for-a-pod.sh" with simulated_nodes;
    a_restore_can_be_taken_back: "undo-a-restore.sh" with simulated_nodes;
    a_restored_release_names_its_cluster_scoped_objects: "31-restore-uninstalled-release.sh" with simulated_nodes, needs "helm";
    an_undo_takes_back_a_whole_helm_operation: "undo-a-release.sh" with simulated_nodes, needs "helm";

    full_the_wait_lasts_until_a_job_with_the_change_ends: "undo-waits-for-a-job.sh" with simulated_nodes;
    the_wait_fails_if_the_change_is_applied_again: "undo-applied-again.sh" with simulated_nodes;
    the_wait_fails_if_the_object_is_deleted_again: "undo-deleted-again.sh" with simulated_nodes;
    full_the_wait_fails_for_a_stopped_workload: "undo-after-a-stop.sh" with simulated_nodes;
    the_wait_finds_a_stale_pod_behind_many_edits: "undo-after-many-edits.sh" with simulated_nodes;
    full_a_surge_pod_without_room_is_no_harm: "undo-on-a-full-cluster.sh" with simulated_nodes;
    new_pods_without_room_are_no_harm: "undo-scaled-to-zero.sh" with simulated_nodes;
    an_undo_spares_the_ready_pods_of_a_sick_workload: "undo-sick-worker.sh" with simulated_nodes;
    an_undo_leaves_the_records_of_an_earlier_helm_operation: "undo-earlier-helm-operation.sh" with simulated_nodes, needs "helm";
    the_wait_passes_over_the_pod_of_a_deleted_workload: "undo-an-installation.sh" with simulated_nodes, needs "helm";

    a_part_of_an_uninstall_is_no_success: "helm-uninstalled-controller.sh" with simulated_nodes, needs "helm";
    why_advises_the_undo_of_a_whole_upgrade: "helm-bad-upgrade.sh" with simulated_nodes, needs "helm";
    the_row_of_an_upgrade_has_the_argument_that_undoes_it: "helm-row-of-history.sh" with simulated_nodes, needs "helm";
    full_a_member_can_run_the_advice_for_an_upgrade: "helm-as-a-member.sh" with simulated_nodes, needs "helm";

    history_names_the_holder_of_an_issued_certificate: "certificate-in-history.sh" with simulated_nodes;
    history_shows_the_part_of_a_value_that_changed: "history-shows-the-change.sh" with simulated_nodes;
    hold_list_creates_no_hold: "hold-list.sh" with simulated_nodes;
    why_names_the_refusal_of_a_deployments_pods: "why-refused-pods.sh" with simulated_nodes;
    full_why_leads_to_the_volume_of_a_replaced_claim: "why-empty-volume.sh" with simulated_nodes;
    why_goes_on_beyond_a_healthy_ingress: "why-healthy-ingress.sh" with simulated_nodes;
    why_dates_each_state_by_its_own_start: "why-outage-start.sh" with simulated_nodes;
    full_why_repairs_a_setting_with_its_checksum: "why-setting-that-crashes.sh" with an_agent, needs "helm";
    history_folds_an_operators_lease_renewals: "operator-noise.sh" with simulated_nodes;

    commands_use_the_kubeconfig_of_kubectl: "kubectl-comes-first.sh" with simulated_nodes;
    every_answer_names_its_namespace: "answers-name-their-namespace.sh" with simulated_nodes;
    a_plan_has_the_conflicts_of_an_apply: "plan-shows-conflicts.sh" with simulated_nodes;

    yaml_aliases_count_towards_the_size_limit: "apply-aliases.sh" with limited_memory;
    an_auditor_gets_no_secret_from_an_annotation: "secret-annotation.sh" with limited_memory;
    a_viewer_gets_no_deleted_password: "past-passwords.sh" with simulated_nodes;
    no_format_prints_a_secret_unasked: "secrets-in-json.sh" with simulated_nodes;
    a_reused_namespace_hides_its_predecessors_history: "reused-namespace.sh" with limited_memory;
    full_no_route_or_flag_reaches_a_namespaces_predecessor: "marked-predecessor.sh" with simulated_nodes;
    full_a_large_template_gets_its_pods: "large-template.sh" with limited_memory;

    recovered_objects_keep_their_uids_and_tokens: "32-recover-identity.sh" with simulated_nodes;
    a_webhook_for_nodes_does_not_block_a_recovery: "33-recover-with-webhook.sh" with simulated_nodes;
    a_hand_written_endpointslice_is_restored_and_recovered: "34-restore-own-endpointslice.sh" with simulated_nodes;

    long_log_lines_arrive_whole: "23-long-log-lines.sh" with an_agent;
    only_the_readiness_probe_runs_while_a_pod_terminates: "25-probes-while-terminating.sh" with an_agent;
    a_sidecar_neither_fails_nor_blocks_its_job: "53-sidecars-in-jobs.sh" with an_agent;
    the_name_kube_dns_resolves: "55-resolver-by-name.sh" with an_agent;
    a_volume_can_be_mounted_inside_a_configmap: "mount-inside-configmap.sh" with an_agent;
    an_unused_volume_may_lack_its_secret: "unused-volume.sh" with an_agent;
    add_ons_find_the_names_that_they_expect: "what-add-ons-look-for.sh" with a_running_pod;
}

#[test]
#[ignore = "system"]
fn a_restore_cancels_the_deletion_of_a_namespace() {
    let said = pass(simulated_nodes(), "18-restore-deleted-namespace.sh");
    for part in [
        "its deletion is cancelled",
        "the clean-up of example.com/hold may have run",
    ] {
        assert!(said.contains(part), "{said}");
    }
}

#[test]
#[ignore = "system"]
fn backup_commands_read_the_clusters_archive() {
    let archive = tempfile::tempdir().unwrap();
    let flag = format!("--archive=file://{}", archive.path().display());
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers=1", &flag],
    });
    pass(cluster, "default-archive.sh");
}

#[test]
#[ignore = "system"]
fn keep_workloads_keeps_statuses() {
    passes("e2e/scenarios/keep-workloads-status.sh", &[reckon()]);
}

#[test]
fn every_script_has_a_test() {
    for file in std::fs::read_dir(format!("{TESTS}/e2e/scenarios")).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        let is_library =
            ["helm.sh", "lib.sh", "more.sh", "team.sh", "undo.sh"].contains(&name.as_str());
        assert!(
            is_library || include_str!("scenarios.rs").contains(&name),
            "no test runs {name}"
        );
    }
}

fn simulated_nodes() -> Cluster {
    Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &["--servers=1"],
    })
}

fn limited_memory() -> Cluster {
    let cluster = simulated_nodes();
    crate::isolation::limit_memory(&cluster, "server-1");
    cluster
}

fn an_agent() -> Cluster {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--servers=1"],
    });
    image::provide(&cluster, IMAGE_VERSION);
    cluster.up();
    cluster
}

/// Some series exist only for a pod that runs.
fn a_running_pod() -> Cluster {
    let cluster = an_agent();
    cluster.apply(&image::deployment(1, IMAGE_VERSION, ""));
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=120s"]);
    cluster
}

/// Returns the output of a script, which must exit with 0.
fn pass(mut cluster: Cluster, script: &str) -> String {
    let programs = Path::new(reckon()).parent().unwrap().display();
    let mut bash = Command::new("bash");
    bash.arg(format!("{TESTS}/e2e/scenarios/{script}"))
        .env(
            "PATH",
            format!("{programs}:{}", std::env::var("PATH").unwrap()),
        )
        // So that kubectl has no cached discovery of another cluster.
        .env("HOME", cluster.path(""))
        .env("KUBECONFIG", cluster.kubeconfig())
        .env("IMAGE", image::reference(IMAGE_VERSION))
        .env("PATIENCE", "3");
    let output = run(&mut bash, "");
    assert!(output.status.success(), "{script}: {}", said_by(&output));
    cluster.stop();
    said_by(&output)
}
