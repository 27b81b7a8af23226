//! The outage judge's whole run, in parts: each operation alone, and 40 pairs from new seeds.

use crate::harness::cluster::reckon;
use crate::script::{long_tests, passes};

fn judge(part: &str) {
    if prerequisites::program("postgres").is_some() {
        passes("outage_judge.py", &[reckon(), "--part", part, "10"]);
    }
}

long_tests! {
    full_operations_and_pairs_1: judge("1"),
    full_operations_and_pairs_2: judge("2"),
    full_operations_and_pairs_3: judge("3"),
    full_operations_and_pairs_4: judge("4"),
    full_operations_and_pairs_5: judge("5"),
    full_operations_and_pairs_6: judge("6"),
    full_operations_and_pairs_7: judge("7"),
    full_operations_and_pairs_8: judge("8"),
    full_operations_and_pairs_9: judge("9"),
    full_operations_and_pairs_10: judge("10"),
}
