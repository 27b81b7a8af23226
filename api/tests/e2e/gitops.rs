//! Runs of the GitOps judge: mistakes under real Argo CD, and the page that describes their repair.

use prerequisites::{program, reference};

use crate::harness::cluster::reckon;
use crate::script::passes;

fn judge(cases: &[&str]) {
    if let Some(manifests) = reference("manifests")
        && program("argocd").is_some()
    {
        let arguments = [&[reckon(), manifests.to_str().unwrap()], cases].concat();
        passes("gitops_judge.py", &arguments);
    }
}

#[test]
#[ignore = "system"]
fn a_pruned_application_and_a_dropped_one_return_with_their_data() {
    judge(&["pruned_by_a_commit", "generator_edit"]);
}

#[test]
#[ignore = "long"]
fn full_each_change_leads_to_its_own_commit_or_deletion() {
    judge(&["which_commit", "two_deletions"]);
}

#[test]
#[ignore = "long"]
fn full_a_recovery_names_the_applications_that_will_sync_again() {
    judge(&["recovery"]);
}

#[test]
#[ignore = "long"]
fn full_an_undo_stands_under_each_condition_that_it_names() {
    judge(&["conditions"]);
}

#[test]
#[ignore = "long"]
fn full_the_commands_of_the_page_work() {
    judge(&["page"]);
}

#[test]
#[ignore = "long"]
fn full_the_advice_repairs_thirty_drawn_mistakes() {
    let seeds = Vec::from_iter((1..=30).map(|seed| seed.to_string()));
    judge(&Vec::from_iter(seeds.iter().map(String::as_str)));
}

#[test]
#[ignore = "long"]
fn full_a_mirror_leads_to_the_commit_or_the_person() {
    if program("kube-apiserver").is_some() && program("etcd").is_some() {
        judge(&[
            "mirror+bad_commit+two_sources+same_push",
            "mirror+pruning_edit+set+neighbour_deleted",
            "mirror+pruned_application+root",
        ]);
    }
}
