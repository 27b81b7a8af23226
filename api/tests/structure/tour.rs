//! The tour in docs/internals/architecture.md names files and functions that exist.

use std::fs;
use std::path::Path;

const HEADING: &str = "## One write, from the socket to the container";

#[test]
fn each_step_of_the_tour_names_a_function_of_its_file() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let page = fs::read_to_string(root.join("docs/internals/architecture.md")).unwrap();
    let (_, rest) = page.split_once(HEADING).unwrap();
    let (tour, _) = rest.split_once("\n## ").unwrap();

    let steps = tour.lines().filter(|line| line.starts_with('|')).skip(2);
    let mut count = 0;
    for step in steps {
        let cells = Vec::from_iter(step.split('|').map(|cell| cell.trim().trim_matches('`')));
        let (file, function) = (cells[2], cells[3]);
        let source =
            fs::read_to_string(root.join(file)).unwrap_or_else(|_| panic!("{file} is gone"));
        assert!(
            source.contains(&format!("fn {function}(")),
            "{file} has no function {function}"
        );
        count += 1;
    }
    assert_eq!(count, 12);
}
