//! Which of a mirror's gaps an answer about changes or states depends on.

use eventstore::{Key, Time, View};

use crate::registry::mirror::{Gap, OPEN_GAPS};
use crate::registry::read_at::Moment;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Point {
    Revision(u64),
    Time(Time),
    Now,
}

impl Point {
    pub fn parse(text: &str) -> Option<Self> {
        text.parse()
            .ok()
            .map(Self::Revision)
            .or_else(|| Time::parse(text).map(Self::Time))
    }

    pub(crate) fn of(moment: &Moment) -> Self {
        match moment {
            Moment::Past {
                time: Some(time), ..
            } => Self::Time(*time),
            Moment::Past { revision, .. } => Self::Revision(*revision),
            Moment::Now(_) => Self::Now,
        }
    }

    fn compare(self, (time, revision): (Time, u64)) -> std::cmp::Ordering {
        match self {
            Self::Revision(own) => own.cmp(&revision),
            Self::Time(own) => own.cmp(&time),
            Self::Now => std::cmp::Ordering::Greater,
        }
    }
}

/// A state is wrong anywhere in a gap. A period that contains a whole gap is wrong only if changes were lost.
pub(super) fn affects(gap: &Gap, first: Point, last: Point) -> bool {
    let has_begun = |point: Point| point.compare(gap.from).is_ge();
    let has_ended = |point: Point| gap.to.is_some_and(|to| point.compare(to).is_gt());
    has_begun(last) && !has_ended(first) && (gap.is_lossy || has_begun(first) || !has_ended(last))
}

/// The gaps in these objects that affect these periods, oldest first.
pub fn gaps(view: &View, key: &Key, periods: &[[Point; 2]]) -> Vec<Gap> {
    let mut gaps: Vec<Gap> = match periods {
        [[Point::Now, _]] => Gap::stored(view, OPEN_GAPS).map(|(_, gap)| gap).collect(),
        _ => Gap::all(view).collect(),
    };
    gaps.retain(|gap| {
        gap.overlaps(key)
            && periods
                .iter()
                .any(|[first, last]| affects(gap, *first, *last))
    });
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_affects_the_states_in_it_and_the_periods_that_lost_changes() {
        let (at, time) = (Point::Revision, |ms| Point::Time(Time(ms)));
        // Whether a gap from 10 to 20 affects the period if it is: late only, lossy, still open.
        for (first, last, expected) in [
            (at(9), at(9), [false, false, false]),
            (at(10), at(10), [true, true, true]),
            (at(20), at(20), [true, true, true]),
            (at(21), at(21), [false, false, true]),
            (at(5), at(15), [true, true, true]),
            (at(5), Point::Now, [false, true, true]),
            (time(150), time(150), [true, true, true]),
            (time(15), time(15), [false, false, false]),
        ] {
            let end = Some((Time(200), 20));
            let gaps = [(end, false), (end, true), (None, false)].map(|(to, is_lossy)| Gap {
                from: (Time(100), 10),
                to,
                is_lossy,
                ..Gap::default()
            });
            assert_eq!(
                gaps.map(|gap| affects(&gap, first, last)),
                expected,
                "{first:?} to {last:?}"
            );
        }
    }
}
