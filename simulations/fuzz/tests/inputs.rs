//! Runs each target on its files in `inputs/`: the seeds, and the inputs that found a fault.

use std::fs;

#[test]
fn every_target_passes_on_its_inputs() {
    assert_eq!(fs::read_dir("inputs").unwrap().count(), fuzz::TARGETS.len());
    for (name, target) in fuzz::TARGETS {
        for file in fs::read_dir(format!("inputs/{name}")).unwrap() {
            let path = file.unwrap().path();
            println!("{}", path.display());
            target(&fs::read(path).unwrap());
        }
    }
}
