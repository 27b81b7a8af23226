//! Runs the scripts of `api/tests/investigation`: `why`, `plan`, the access history and the other questions about the past.

use crate::harness::cluster::reckon;
use crate::script::{TESTS, passes};

#[test]
#[ignore = "system"]
fn eleven_questions_have_an_answer_in_one_command() {
    passes("investigation/questions", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_an_auditor_gets_true_evidence() {
    passes("investigation/evidence.py", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_a_mirror_answers_only_for_the_time_since_it_began() {
    if ["kube-apiserver", "etcd"]
        .map(prerequisites::program)
        .iter()
        .all(Option::is_some)
    {
        passes("investigation/mirror_evidence.py", &[reckon()]);
    }
}

#[test]
#[ignore = "long"]
fn full_nine_of_ten_searches_without_faults_have_no_caveat() {
    passes(
        "investigation/drawn_searches.py",
        &[reckon(), "2", "200", "300", "--no-faults"],
    );
}

#[test]
#[ignore = "long"]
fn full_a_thousand_searches_equal_an_independent_record() {
    passes(
        "investigation/drawn_searches.py",
        &[reckon(), "1", "300", "1000"],
    );
}

#[test]
#[ignore = "long"]
fn full_searches_of_a_mirror_equal_an_independent_record() {
    if ["kube-apiserver", "etcd"]
        .map(prerequisites::program)
        .iter()
        .all(Option::is_some)
    {
        passes(
            "investigation/drawn_mirror_searches.py",
            &[reckon(), "1", "60", "1000"],
        );
    }
}

#[test]
#[ignore = "long"]
fn full_why_names_the_change_behind_ten_incidents() {
    passes("investigation/incidents", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_advice_and_the_release_gate_do_no_harm() {
    passes("investigation/advice", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_a_plan_and_the_gate_are_timed_beside_unrelated_workloads() {
    passes("investigation/unrelated-workloads", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_an_untested_repair_needs_evidence() {
    passes("investigation/suspects", &[reckon()]);
}

#[test]
#[ignore = "system"]
fn plans_cover_volumes_rights_and_past_changes() {
    if prerequisites::program("helm").is_some() {
        passes("investigation/plans", &[reckon()]);
    }
}

#[test]
#[ignore = "long"]
fn full_plan_passes_sound_installations() {
    if let Some(folder) = prerequisites::reference("manifests") {
        passes(
            "investigation/installations",
            &[reckon(), folder.to_str().unwrap()],
        );
    }
}

#[test]
#[ignore = "long"]
fn full_a_hundred_random_plans_come_true() {
    let (cluster, script) = (
        format!("{TESTS}/launcher.py"),
        format!("{TESTS}/investigation/random_plans.py"),
    );
    let mut command = std::process::Command::new(cluster);
    command
        .args(["run", reckon(), &script, reckon(), "1", "100"])
        .env("RECKON_UP", "--servers 1 --agents 0 --simulated-nodes 4");
    assert!(command.status().unwrap().success());
}

#[test]
#[ignore = "long"]
fn full_why_follows_faults_into_add_ons() {
    passes("investigation/add-ons", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_programs_can_apply_follow_and_investigate() {
    if let Some(python) = prerequisites::program("python-mcp") {
        passes("investigation/automation", &[reckon(), &python]);
    }
}

/// The Python of the Kubernetes client has PyYAML.
#[test]
#[ignore = "long"]
fn full_why_and_plan_reach_their_scores_on_published_faults() {
    if let Some(python) = prerequisites::program("python-client") {
        let script = format!("{TESTS}/investigation/diagnosis/run.py");
        assert!(
            std::process::Command::new(python)
                .args([&script, reckon(), "--no-undo"])
                .status()
                .unwrap()
                .success()
        );
    }
}

#[test]
#[ignore = "system"]
fn why_plan_and_undo_know_resource_claims() {
    passes("investigation/devices", &[reckon()]);
}
