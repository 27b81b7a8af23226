//! The last outage of an object that is healthy again.

use protocol::{Health, HealthSpan, Point};

use crate::object::Decoded;
use crate::scene::Scene;
use crate::{health, onset, status};

/// The last period in which it was down, as without a ready pod, or else the last with any symptom. Its first start is neither.
pub fn last(scene: Scene, object: &Decoded) -> Option<HealthSpan> {
    let reporter = health::reporter(scene, object)?;
    let mut down = Search::default();
    let mut unhealthy = Search::default();
    let mut later = None;
    for (version, object) in onset::versions(scene, reporter.key()) {
        let from = Point::of(&version.event);
        let to = later.replace(from.clone());
        let span =
            status::symptom(object.resource(), &object).map(|(health, symptom)| HealthSpan {
                health,
                state: status::state(object.resource(), &object),
                symptom,
                rollout: false,
                from,
                to,
            });

        let is_creation = version.record.before == 0;
        let outage = span.clone().filter(|it| it.health == Health::Down);
        down.take(outage, is_creation);
        unhealthy.take(span, is_creation);
        if down.has_ended {
            break;
        }
    }
    down.span.or(unhealthy.span)
}

/// Joins the newest run of versions that have a span.
#[derive(Default)]
struct Search {
    span: Option<HealthSpan>,
    has_ended: bool,
}

impl Search {
    /// Takes the versions, newest first.
    fn take(&mut self, earlier: Option<HealthSpan>, is_creation: bool) {
        if self.has_ended {
            return;
        }
        let Some(earlier) = earlier else {
            self.has_ended = self.span.is_some();
            return;
        };

        match &mut self.span {
            _ if is_creation => self.span = None,
            Some(span) => span.from = earlier.from,
            None => self.span = Some(earlier),
        }
    }
}
