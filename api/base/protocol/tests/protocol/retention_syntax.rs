//! How a retention is written, and what is refused.

use eventstore::Retain;
use protocol::retention_syntax::{parse, text};

const DAY_S: u64 = 86_400;

#[test]
fn a_retention_is_read_as_it_is_printed() {
    for (given, keep, shown) in [
        ("forever", Retain::Forever, "forever"),
        ("90d", Retain::AgeS(90 * DAY_S), "90d"),
        ("3w", Retain::AgeS(21 * DAY_S), "21d"),
        ("6mo", Retain::AgeS(186 * DAY_S), "186d"),
        ("6m", Retain::AgeS(360), "6m"),
        ("1.5h", Retain::AgeS(5_400), "90m"),
        ("30s", Retain::AgeS(30), "30s"),
        ("0s", Retain::AgeS(0), "0s"),
        ("1000revisions", Retain::Revisions(1_000), "1000revisions"),
        ("0revisions", Retain::Revisions(0), "0revisions"),
    ] {
        assert_eq!(parse(given), Ok(keep), "{given}");
        assert_eq!(text(keep), shown);
        assert_eq!(parse(shown), Ok(keep), "{shown}");
        assert_eq!(parse(&keep.to_string()), Ok(keep), "{given}");
    }
}

#[test]
fn a_retention_without_a_known_unit_is_refused() {
    for (given, cause) in [
        ("90", "write 90d for days, or 90revisions for"),
        ("0", "needs a unit"),
        ("", "invalid retention"),
        ("never", "invalid retention"),
        ("-1", "invalid retention"),
        ("1.5", "invalid retention"),
        ("1d12", "invalid retention"),
        ("6M", "6mo"),
        ("1500ms", "invalid retention"),
        ("revisions", "1000revisions"),
        ("1.5revisions", "1000revisions"),
    ] {
        let error = parse(given).unwrap_err();
        assert!(error.contains(cause), "{given}: {error}");
    }
}
