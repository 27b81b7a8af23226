//! The console's Playwright tests, `api/programs/web/browser`, in Chromium.

use crate::harness::cluster::reckon;
use crate::script;

/// Matches the titles of the tests that `make test-system` runs.
const SHORT: &str = "takes a token|a user of one namespace|a bad rollout|an outage";

fn playwright(selection: &str, shard: &str) {
    if !prerequisites::is_waived("chromium") {
        script::passes(
            "console",
            &["tests", reckon(), selection, SHORT, "--shard", shard],
        );
    }
}

#[test]
#[ignore = "system"]
fn a_user_signs_in_and_restores_a_bad_rollout() {
    playwright("--grep", "1/1");
}

/// Both halves together could outlast the time limit of one test.
#[test]
#[ignore = "long"]
fn full_the_first_half_of_the_other_browser_tests_passes() {
    playwright("--grep-invert", "1/2");
}

#[test]
#[ignore = "long"]
fn full_the_second_half_of_the_other_browser_tests_passes() {
    playwright("--grep-invert", "2/2");
}
