//! The text that states what a search covered.

use std::collections::BTreeMap;

use protocol::{Coverage, RecordSort, Searched, SourceTime};

fn searched(records: RecordSort, from: Option<&str>) -> Searched {
    Searched {
        records,
        from: from.map(str::to_owned),
        to: "8".to_owned(),
        ..Searched::default()
    }
}

#[test]
fn sorts_with_one_period_share_a_clause() {
    let gap = SourceTime {
        earliest: "3".to_owned(),
        latest: "4".to_owned(),
    };
    let coverage = Coverage::new(vec![
        Searched {
            begins_later: BTreeMap::from([("events".to_owned(), "5".to_owned())]),
            gaps: vec![gap],
            ..searched(RecordSort::Changes, None)
        },
        searched(RecordSort::Exec, Some("2")),
        searched(RecordSort::Attach, Some("2")),
        searched(RecordSort::Refusals, Some("9")),
    ]);
    assert_eq!(
        coverage.text,
        "changes, from the cluster's creation to 8, except 1 gap, events only from 5; exec and attach, from 2 to 8"
    );
    let stopped = coverage.stopped_at("6");
    assert_eq!(stopped.text, "changes, exec and attach, from 6 to 8");
    assert_eq!(
        stopped.stopped_at("9").text,
        "nothing that is known to be recorded whole"
    );
}
