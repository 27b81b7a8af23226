//! The cases of `api/tests/nodes`: what an application sees of a node's guards, and of remedies. Each has its own cluster.

use crate::harness::cluster::reckon;
use crate::script::passes;

/// Each test runs the case that has its name, without the prefix of the long tier.
macro_rules! cases {
    ($(#[$tier:meta] $name:ident,)*) => {$(
        #[test]
        #[$tier]
        fn $name() {
            let case = stringify!($name).trim_start_matches("full_");
            passes("node_cases.py", &[reckon(), case]);
        }
    )*};
}

cases! {
    #[ignore = "system"] saved_view_revives_no_database,
    #[ignore = "long"] full_restore_waits_for_the_deleted_database,
    #[ignore = "long"] full_recovery_waits_for_the_database_on_a_host_path,
    #[ignore = "long"] full_saved_view_restarts_a_crashed_container,
    #[ignore = "long"] full_undo_waits_for_the_deleted_database,
    #[ignore = "long"] full_undo_takes_back_recreate,
    #[ignore = "long"] full_restore_waits_under_a_shared_claim,
    #[ignore = "long"] full_dead_node_holds_no_pod_after_a_recovery,
    #[ignore = "long"] full_silent_node_holds_a_pod_for_the_node_grace,
    #[ignore = "long"] full_printed_command_ends_the_wait_for_a_hung_runtime,
    #[ignore = "long"] full_removed_pod_is_killed_after_30_seconds,
    #[ignore = "long"] full_removed_pod_with_a_claim_keeps_its_grace_period,
    #[ignore = "long"] full_dry_run_names_workloads_whose_service_goes_back,
    #[ignore = "long"] full_old_rules_of_a_saved_ruleset_are_replaced,
    #[ignore = "long"] full_moved_directory_starts_no_second_database,
    #[ignore = "long"] full_doctor_finds_a_node_that_routes_the_ranges_elsewhere,
    #[ignore = "long"] full_returning_node_gets_a_free_pod_range,
    #[ignore = "long"] full_slow_handshakes_survive_endpoint_changes,
}
