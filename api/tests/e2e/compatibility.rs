//! The checks of `api/tests/compatibility`: against kube-apiserver's answers, real projects' manifests, and the released versions.

use prerequisites::{program, reference};

use crate::harness::cluster::reckon;
use crate::script::passes;

#[test]
#[ignore = "system"]
fn answers_equal_those_recorded_from_kube_apiserver() {
    passes("compatibility/exchanges", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_access_reviews_equal_those_of_a_live_kube_apiserver() {
    if program("kube-apiserver").is_some() && program("etcd").is_some() {
        passes(
            "compatibility/beside-kubernetes",
            &[reckon(), "access_reviews.py"],
        );
    }
}

#[test]
#[ignore = "long"]
fn full_bad_pods_selectors_and_deletions_are_answered_as_by_a_live_kube_apiserver() {
    if program("kube-apiserver").is_some() && program("etcd").is_some() {
        passes(
            "compatibility/beside-kubernetes",
            &[reckon(), "validation.py"],
        );
    }
}

#[test]
#[ignore = "long"]
fn full_real_projects_manifests_are_accepted() {
    if let Some(folder) = reference("manifests")
        && program("helm").is_some()
    {
        passes(
            "compatibility/manifests",
            &[reckon(), folder.to_str().unwrap()],
        );
    }
}

#[test]
#[ignore = "long"]
fn full_released_data_directories_and_backups_open() {
    passes("compatibility/released/check.py", &[reckon()]);
}

#[test]
#[ignore = "system"]
fn an_agents_directory_of_0_6_keeps_its_node_and_its_volume() {
    passes("compatibility/released_agent.py", &[reckon(), "6ac9190b"]);
}

#[test]
#[ignore = "system"]
fn an_archive_of_0_6_is_recovered_and_continued() {
    passes("compatibility/released_archive.py", &[reckon(), "6ac9190b"]);
}

#[test]
#[ignore = "long"]
fn full_an_archive_of_0_5_is_recovered_and_continued() {
    passes("compatibility/released_archive.py", &[reckon(), "e0069305"]);
}

#[test]
#[ignore = "long"]
fn full_an_archive_of_0_4_is_recovered_and_continued() {
    passes("compatibility/released_archive.py", &[reckon(), "e1447dfc"]);
}

#[test]
fn released_commands_and_flags_exist() {
    passes("compatibility/released/interface.py", &[reckon()]);
}
