//! Which files become one, and their names.

use archive_planner::merges::{self, SEGMENT_BYTES, may_replace};
use archive_planner::{Action, Inventory, Merged, SegmentName};
use std::ops::Range;

const FULL: u64 = SEGMENT_BYTES as u64 / 8;

/// The positions of the next merge among files of these sizes, which a newest file follows.
fn due(sizes: &[u64]) -> Option<Range<usize>> {
    let names = (0..).map(SegmentName::of_first);
    let mut inventory = Inventory::default();
    inventory.record_listing(0, 0, names.zip(sizes.iter().copied().chain([1])));
    let Action::Merge { parts } = merges::next(&inventory, u64::MAX)? else {
        panic!("no file lies within another");
    };
    let first = parts[0].first as usize;
    Some(first..first + parts.len())
}

#[test]
fn which_become_one() {
    let rows: [(&[u64], _); 9] = [
        (&[], None),
        (&[5], None),
        (&[5; 7], None),
        (&[5; 8], Some(0..8)),
        (&[40, 5, 5, 5, 5, 5, 5, 5], None),
        (&[40, 5, 5, 5, 5, 5, 5, 5, 5], Some(1..9)),
        (
            &[40, 40, 40, 40, 40, 40, 40, 5, 5, 5, 5, 5, 5, 5, 5],
            Some(0..15),
        ),
        // No more files will come between two full ones.
        (&[FULL, 5, FULL, 5, 6], None),
        (&[FULL, 5, 6, FULL, 5, 6], Some(1..3)),
    ];
    for (sizes, expected) in rows {
        assert_eq!(due(sizes), expected, "{sizes:?}");
    }
}

/// A day of a file every five seconds.
#[test]
fn few_files_are_left_and_little_is_rewritten() {
    let mut files = Vec::new();
    let mut rewritten = 0;
    for bytes in [1_000; 17_280] {
        files.push(bytes);
        while let Some(due) = due(&files) {
            let total = files[due.clone()].iter().sum();
            rewritten += total;
            files.splice(due, [total]);
        }
    }
    assert!(files.len() < 60, "{files:?}");
    assert!(rewritten < 6 * 17_280 * 1_000, "{rewritten}");
}

#[test]
fn no_two_replace_each_other() {
    let merged = |first, last, bytes| SegmentName {
        first,
        merged: Some(Merged { last, bytes }),
    };
    let names = [
        merged(1, 9, 5),
        merged(1, 9, 6),
        merged(1, 10, 5),
        merged(2, 9, 5),
        SegmentName::of_first(1),
        SegmentName::of_first(9),
    ];
    for one in &names {
        for other in &names {
            assert!(!(may_replace(one, other) && may_replace(other, one)));
        }
    }
    assert!(may_replace(&names[2], &names[0]) && may_replace(&names[1], &names[0]));
    assert!(may_replace(&names[0], &names[4]) && !may_replace(&names[3], &names[4]));
}

#[test]
fn names_of_segments() {
    let check = |text: &str, first: u64, merged: Option<(u64, u64)>| {
        let merged = merged.map(|(last, bytes)| Merged { last, bytes });
        let name = SegmentName { first, merged };
        assert_eq!(SegmentName::parse(text), Some(name), "{text}");
        assert_eq!(name.to_string(), text);
    };
    check("00000000000000000012", 12, None);
    check(
        "00000000000000000012-00000000000000000340-8000",
        12,
        Some((340, 8_000)),
    );
    for other in ["", "x", "12-", "12-13", "12-13-x", "12-13-14-15", "12.tmp"] {
        assert_eq!(SegmentName::parse(other), None, "{other}");
    }
}
