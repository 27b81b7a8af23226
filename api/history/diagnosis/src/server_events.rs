//! Chooses the servers' own events that an answer shows beside an outage. They are context, and never candidates for its cause.

use eventstore::{Envelope, Time};
use protocol::{Diagnosis, ServerEvent};

/// How long before an outage an event is still shown.
pub const BEFORE_MS: i64 = 10 * 60_000;
const MAX_SHOWN: usize = 5;

/// The present symptom, or the last outage of a healthy object.
pub struct Outage {
    pub first_revision: u64,
    pub last_revision: u64,
    start: Time,
}

impl Outage {
    /// `at` is the revision that was diagnosed. None if the answer names no outage.
    pub fn of(diagnosis: &Diagnosis, at: u64) -> Option<Self> {
        let (from, to) = match &diagnosis.last_outage {
            Some(span) => (&span.from, span.to.as_ref()),
            None => (
                diagnosis.symptom.as_ref().and(diagnosis.since.as_ref())?,
                None,
            ),
        };
        Some(Self {
            first_revision: from.revision,
            last_revision: to.map_or(at, |it| it.revision),
            start: Time::parse(&from.time)?,
        })
    }

    /// Adds those of `events` that are nearest to the outage's start.
    pub fn add_events(&self, diagnosis: &mut Diagnosis, events: &[Envelope]) {
        let events = events.iter();
        let events = events.filter_map(|event| Some((event.time, ServerEvent::of(event)?)));
        self.add_nearest(diagnosis, events.collect());
    }

    fn add_nearest(&self, diagnosis: &mut Diagnosis, mut events: Vec<(Time, ServerEvent)>) {
        events.retain(|(time, event)| {
            self.start.since_ms(*time) <= BEFORE_MS && event.at.revision <= self.last_revision
        });
        diagnosis.more_server_events = events.len() > MAX_SHOWN;

        events.sort_by_key(|(time, _)| time.since_ms(self.start).abs());
        events.truncate(MAX_SHOWN);
        events.sort_by_key(|(_, event)| event.at.revision);
        diagnosis.server_events = events.into_iter().map(|(_, event)| event).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{HealthSpan, Point};

    /// One revision is written each minute.
    fn time(revision: u64) -> Time {
        Time::from_s(60 * revision as i64)
    }

    fn point(revision: u64) -> Point {
        Point {
            revision,
            time: time(revision).milli(),
            source_time: None,
        }
    }

    fn shown(mut diagnosis: Diagnosis, revisions: &[u64]) -> (Vec<u64>, bool) {
        let event = |revision: &u64| {
            let (at, text) = (point(*revision), String::new());
            (time(*revision), ServerEvent { at, text })
        };
        let outage = Outage::of(&diagnosis, 100).unwrap();
        outage.add_nearest(&mut diagnosis, revisions.iter().map(event).collect());
        let shown = diagnosis.server_events.iter().map(|it| it.at.revision);
        (shown.collect(), diagnosis.more_server_events)
    }

    #[test]
    fn server_events_are_those_in_and_just_before_an_outage() {
        let failing = Diagnosis {
            symptom: Some("down".to_owned()),
            since: Some(point(50)),
            ..Diagnosis::default()
        };
        let recovered = Diagnosis {
            last_outage: Some(HealthSpan {
                from: point(50),
                to: Some(point(60)),
                ..HealthSpan::default()
            }),
            ..Diagnosis::default()
        };

        let few = [40, 39, 55, 61, 101];
        assert_eq!(shown(failing.clone(), &few), (vec![40, 55, 61], false));
        assert_eq!(shown(recovered, &few), (vec![40, 55], false));
        let many = [49, 48, 41, 51, 53, 54, 90];
        assert_eq!(shown(failing, &many), (vec![48, 49, 51, 53, 54], true));
        assert!(Outage::of(&Diagnosis::default(), 100).is_none());
    }
}
