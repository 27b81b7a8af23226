//! Kubernetes' conformance suite, from the programs that `api/tests/conformance/README.md` asks for. Each of its tests is in one part.

use std::env;
use std::path::Path;

use prerequisites::require;

use crate::harness::cluster::reckon;
use crate::script::{long_tests, passes_with};

const SERIAL: &str = r"\[Serial\]";
/// It waits for minutes, on a cluster of its own.
const COMPACTION: &str = "has been compacted away";
/// Only this test needs a third program.
const AGGREGATOR: &str = "Aggregator Should be able to support";

fn is_supplied(prerequisite: &str, variable: &str) -> bool {
    let path = env::var(variable).ok().filter(|it| Path::new(it).is_file());
    let advice = format!("{variable} must name Kubernetes' program");
    require(prerequisite, path, &advice).is_some()
}

fn run(part: &str, focus: &str, skip: &str) {
    if !is_supplied("conformance", "E2E") || !is_supplied("conformance", "AGNHOST") {
        return;
    }

    let mut variables = vec![("PART", part), ("FOCUS", focus), ("SKIP", skip)];
    // The caller's values would leave tests out, or take their results from another run.
    variables.extend(["LIST", "LOGS", "MINUTES", "RUN", "UP"].map(|name| (name, "")));
    passes_with("conformance/run", &[reckon()], &variables);
}

fn parallel(part: &str) {
    run(part, "", &[SERIAL, COMPACTION, AGGREGATOR].join("|"));
}

fn aggregator() {
    if is_supplied("sample-apiserver", "SAMPLE_APISERVER") {
        run("1/1", AGGREGATOR, "");
    }
}

long_tests! {
    full_parallel_1: parallel("1/8"),
    full_parallel_2: parallel("2/8"),
    full_parallel_3: parallel("3/8"),
    full_parallel_4: parallel("4/8"),
    full_parallel_5: parallel("5/8"),
    full_parallel_6: parallel("6/8"),
    full_parallel_7: parallel("7/8"),
    full_parallel_8: parallel("8/8"),
    full_serial_1: run("1/3", SERIAL, ""),
    full_serial_2: run("2/3", SERIAL, ""),
    full_serial_3: run("3/3", SERIAL, ""),
    full_compaction: run("1/1", COMPACTION, ""),
    full_aggregator: aggregator(),
}
