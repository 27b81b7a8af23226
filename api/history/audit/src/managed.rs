//! Shows the manager of a change, such as Argo CD's Application, as far as the caller may read it.

use eventstore::Key;
use gitops::Link;
use gitops::report::{self, Audience};
use past::Version;
use protocol::{Actor, ManagedBy};

use crate::event_json;
use crate::viewer::Viewer;

impl Audience for Viewer {
    fn reads(&self, key: &Key, revision: u64) -> bool {
        self.sees_at(key, revision)
    }

    fn author(&self, change: &Version) -> Actor {
        let event = &change.event;
        event_json::actor(&Viewer::author(self, event.last, &event.actor))
    }
}

/// Of a manager that the viewer may not read, it has only the name.
pub fn managed_by(link: &Link, viewer: &Viewer) -> ManagedBy {
    report::managed_by(link, viewer)
}
