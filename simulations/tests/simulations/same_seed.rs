//! Determinism: the same seed gives the same history, bit for bit, and different seeds give different histories.

use simulations::{Options, run};

#[test]
#[ignore = "system"]
fn the_same_seed_gives_the_same_digest() {
    let options = Options {
        steps: 120,
        ..Options::new(7)
    };
    assert_eq!(run(&options).unwrap(), run(&options).unwrap());
    let (one, other) = (
        Options {
            steps: 30,
            ..Options::new(1)
        },
        Options {
            steps: 30,
            ..Options::new(2)
        },
    );
    assert_ne!(run(&one).unwrap().digest, run(&other).unwrap().digest);
}
