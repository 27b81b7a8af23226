//! No revision is reused or skipped, and event times never decrease but by a recorded step, whatever the wall clocks do. Each event starts one
//! revision after the previous one and has one revision per change, or one if it has no changes. A run contains no gap from a restored backup.

use super::{HistoryInvariant, Violation};
use eventstore::{Event, EventKind, Time};

#[derive(Default)]
pub struct Monotonic {
    /// The last revision, and its time.
    before: Option<(u64, Time)>,
}

impl HistoryInvariant for Monotonic {
    fn event(&mut self, event: &Event) -> Result<(), Violation> {
        let (first, last, time) = (
            event.envelope.first,
            event.envelope.last,
            event.envelope.time,
        );
        let expected_revisions = event.objects.len().max(1) as u64;
        let (revision, previous_time) = self
            .before
            .replace((last, time))
            .unwrap_or((0, Time::default()));
        let previous_time = match event.envelope.happened {
            EventKind::ClockStepped { by_ms } => previous_time.plus_ms(by_ms),
            _ => previous_time,
        };
        if first != revision + 1 || last + 1 != first + expected_revisions || time < previous_time {
            let (time, previous_time) = (time.milli(), previous_time.milli());
            let detail = format!(
                "an event with revisions {first} to {last} ({expected_revisions} expected) and time {time} follows revision {revision} with time {previous_time}"
            );
            return Err(Violation::new("monotonic revisions and time", detail));
        }
        Ok(())
    }

    fn expired(&mut self, upto: u64) {
        if let Some((revision, _)) = &mut self.before {
            *revision = upto;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{
        Actor, Cause, Digest, Envelope, EventKind, Folded, Intent, Key, Position, ProposalId,
    };
    use uuid::Uuid;

    /// (first revision, last revision, number of changed objects, timestamp in seconds)
    type Row = (u64, u64, usize, i64);

    fn event((first, last, objects, second): Row) -> Event {
        let folded = |index: usize| Folded {
            key: Key::new("configmaps", "default", "one"),
            revision: first + index as u64,
            before: None,
            after: None,
        };
        Event {
            envelope: Envelope {
                first,
                last,
                position: Position::default(),
                slot: 0,
                time: Time::from_s(second),
                id: ProposalId {
                    uuid: Uuid::from_u128(u128::from(first)),
                    attempt: 0,
                },
                actor: Actor::Server { name: "one".into() },
                cause: Cause::default(),
                intent: Intent::Update,
                happened: EventKind::Objects(Vec::new()),
            },
            digest: Digest::default(),
            objects: (0..objects).map(folded).collect(),
        }
    }

    #[test]
    fn only_a_recorded_step_turns_time_back() {
        // Rows: (the second event's time, its step in seconds, valid)
        for (second, step_s, valid) in [(3, -2, true), (2, -2, false), (6, 2, false), (7, 2, true)]
        {
            let (mut invariant, mut stepped) = (Monotonic::default(), event((2, 2, 0, second)));
            stepped.envelope.happened = EventKind::ClockStepped {
                by_ms: step_s * 1_000,
            };
            invariant.event(&event((1, 1, 0, 5))).unwrap();
            assert_eq!(
                invariant.event(&stepped).is_ok(),
                valid,
                "{second} {step_s}"
            );
        }
    }

    #[test]
    fn each_event_follows_the_one_before() {
        // Rows: (events, valid)
        let rows: [(&[Row], bool); 11] = [
            (&[], true),
            (&[(1, 1, 0, 5), (2, 2, 1, 5), (3, 5, 3, 6)], true),
            // The first revision must be 1.
            (&[(2, 2, 1, 5)], false),
            (&[(0, 0, 1, 5)], false),
            // Reused: a duplicate event, or one that overlaps the previous event.
            (&[(1, 1, 1, 5), (1, 1, 1, 5)], false),
            (&[(1, 2, 2, 5), (2, 2, 1, 5)], false),
            // Skipped: between two events, and within one.
            (&[(1, 1, 1, 5), (3, 3, 1, 5)], false),
            (&[(1, 1, 1, 5), (2, 4, 2, 5)], false),
            (&[(1, 1, 1, 5), (2, 3, 0, 5)], false),
            // Two changes share one revision.
            (&[(1, 1, 1, 5), (2, 2, 2, 5)], false),
            // The clock went back.
            (&[(1, 1, 1, 5), (2, 2, 1, 4)], false),
        ];
        for (events, valid) in rows {
            let mut invariant = Monotonic::default();
            let result = events
                .iter()
                .try_for_each(|row| invariant.event(&event(*row)));
            assert_eq!(result.is_ok(), valid, "{events:?}: {result:?}");
        }
    }
}
