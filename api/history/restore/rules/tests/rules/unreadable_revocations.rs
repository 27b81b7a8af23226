//! The rule about revocations, when the change that ended a grant cannot be read, or its author is not known.

use std::ops::RangeInclusive;
use std::sync::Arc;

use eventstore::{
    Actor, Change, ChangeRecord, Command, Envelope, Folded, Intent, Key, MAX_SUPPORTED_VERSION,
    Mutation, Object, View,
};
use past::{History, Moment, Read, Reader};
use restore_rules::Programs;
use restore_rules::live_state::LiveState;
use restore_rules::revocation::Revoker;
use restore_rules::revoked::{Evidence, Search};
use types::error::StatusError;
use uuid::Uuid;

use crate::cluster::Cluster;
use crate::memory::Memory;

/// A history that has its events, and fails with this code for the versions of their objects.
struct WithoutVersions {
    history: Arc<Memory>,
    code: u16,
}

impl History for WithoutVersions {
    fn change(&self, _: &ChangeRecord) -> Read<Folded> {
        let mut error = StatusError::internal("unreadable");
        error.code = self.code;
        Err(error)
    }

    fn view(&self) -> View {
        self.history.view()
    }

    fn object_at(&self, key: &Key, revision: u64) -> Read<Option<Arc<Object>>> {
        self.history.object_at(key, revision)
    }

    fn list_at(&self, prefix: &Key, revision: u64, limit: usize) -> Read<Vec<Arc<Object>>> {
        self.history.list_at(prefix, revision, limit)
    }

    fn last_change(&self, key: &Key, revision: u64) -> Read<Option<u64>> {
        self.history.last_change(key, revision)
    }

    fn event_at(&self, revision: u64) -> Read<Option<Envelope>> {
        self.history.event_at(revision)
    }

    fn oldest_event(&self, key: &Key, range: RangeInclusive<u64>) -> Read<Option<Envelope>> {
        self.history.oldest_event(key, range)
    }

    fn newest_events(
        &self,
        key: Option<&Key>,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Read<Vec<Envelope>> {
        self.history.newest_events(key, range, max_bytes)
    }

    fn accepted(&self, request: Uuid) -> Read<Option<Vec<u64>>> {
        self.history.accepted(request)
    }
}

fn token() -> Key {
    Key::new("secrets", "default", "join")
}

fn cluster_with_token() -> Cluster {
    let mut cluster = Cluster::new(MAX_SUPPORTED_VERSION);
    cluster.line("ann create secrets/join {type: bootstrap.kubernetes.io/token}");
    cluster
}

/// Helm deletes the token, which a readable history would show to be no revocation.
fn search_without_versions(code: u16) -> Read<Vec<Revoker>> {
    let mut cluster = cluster_with_token();
    let then = cluster.history.view();
    cluster.line("ann+helm delete secrets/join");

    let history = cluster.history.clone();
    let reader = Reader::new(Arc::new(WithoutVersions { history, code }));
    search(&mut cluster, &reader, &then)
}

/// Who has revoked the token of `then`.
fn search(cluster: &mut Cluster, reader: &Reader, then: &View) -> Read<Vec<Revoker>> {
    let table = &LiveState::builtin();
    let moment = &Moment::at(reader, then.revision);
    let evidence = Evidence {
        reader,
        catalog: &cluster.catalog(),
        table,
        programs: &Programs::new(reader, table, moment, "admin"),
        since: then.revision,
        open: &|secret| Some(secret.to_value()),
        returning: &|key| moment.alive(key),
    };

    let found = Search::new(evidence).find(then.get(&token()).unwrap(), None)?;
    Ok(found.into_iter().map(|it| it.by).collect())
}

#[test]
fn a_pruned_change_counts_as_a_revocation() {
    let revokers = search_without_versions(410).unwrap();
    assert_eq!(revokers, [Revoker::NotInHistory]);
}

#[test]
fn a_failed_read_is_an_error() {
    assert_eq!(search_without_versions(500).unwrap_err().code, 500);
}

#[test]
fn a_mirrored_deletion_without_an_author_counts_as_a_revocation() {
    let mut cluster = cluster_with_token();
    let then = cluster.history.view();
    let mut request = cluster.request("controller");
    request.actor = Actor::Mirrored(Box::default());
    let removal = Command::Objects(vec![Change {
        key: token(),
        what: Mutation::Remove,
    }]);
    let intent = Intent::DeleteCollection;
    cluster.history.apply(&request, intent, Vec::new(), removal);

    let reader = Reader::new(cluster.history.clone());
    let revision = then.revision + 1;
    let revokers = search(&mut cluster, &reader, &then).unwrap();
    assert_eq!(revokers, [Revoker::Unnamed { revision }]);
}
