//! A seed determines its run, whether that passes or fails.

use consensus_simulation::run;

#[test]
fn same_seed_gives_the_same_result() {
    for seed in [2, 7, 31] {
        assert_eq!(run(seed), run(seed));
    }
}
