//! A server's history as one caller sees it, for the package `diagnosis`.

use std::sync::Arc;

use apiserver::access_log;
use apiserver::registry::mirror::Origin;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use diagnosis::Records;
use eventstore::{Envelope, Folded, Key, Object, Time};
use eventstore_disk::Store;
use gitops::Links;
use kinds::catalog::Catalog;
use past::operation::Rights;
use past::{Read, Version};
use protocol::{AccessVerb, LogEvent};
use reconcilers::{Config, Reconcilers, Waiting, World};
use serde_json::Value;
use tokio::time::Instant;
use types::json::entries;

use audit::changes::deleter::Deleters;
use audit::event_json;
use audit::stored_history;
use audit::viewer::{Viewer, access_to};

pub struct Stored<'a> {
    call: &'a RequestContext,
    store: &'a Store,
    viewer: &'a Viewer,
    deadline: Instant,
    mirror: Option<Origin>,
    controllers: Option<(&'a World, Reconcilers)>,
}

impl<'a> Stored<'a> {
    /// The controllers' waits are known only with their `world`.
    pub fn new(
        call: &'a RequestContext,
        viewer: &'a Viewer,
        world: Option<&'a World>,
        deadline: Instant,
    ) -> Self {
        let (store, mirror) = (call.replica().store(), Origin::of(&call.replica().view()));
        let reconcilers = |world: &World| {
            reconcilers::all(
                &world
                    .config()
                    .and_then(|it| Config::read(it))
                    .unwrap_or_default(),
            )
        };
        // A mirror's source has other controllers.
        Self {
            call,
            store,
            viewer,
            deadline,
            controllers: world
                .filter(|_| mirror.is_none())
                .map(|it| (it, reconcilers(it))),
            mirror,
        }
    }

    pub(super) fn event(&self, revision: Option<u64>) -> Read<Option<Envelope>> {
        let found = revision
            .map(|it| self.store.recorded_at(it))
            .transpose()
            .map_err(past_error)?;
        Ok(found
            .flatten()
            .map(|it| it.envelope)
            .filter(|it| self.viewer.sees_event(it)))
    }
}

impl Records for Stored<'_> {
    fn catalog(&self) -> &Catalog {
        &self.call.catalog
    }

    fn past(&self) -> past::Reader {
        stored_history::reader(self.call, self.viewer)
    }

    fn links(&self) -> Links {
        Links::new(&stored_history::with_late_authors(self.store))
    }

    fn revision_at(&self, time: Time) -> u64 {
        self.store.revision_at(time).ok().flatten().unwrap_or(0)
    }

    fn requested_by(&self, deletion: &Version) -> Read<Option<Envelope>> {
        let found = Deleters::new(self.store, self.catalog()).find(
            &deletion.event,
            &deletion.record,
            &mut 0,
        );
        self.event(found.map_err(past_error)?.map(|it| it.revision))
    }

    fn lost_session(&self, node: &str, before: u64) -> Read<Option<Envelope>> {
        self.event(super::eviction::lost_session(self.store, node, before).map_err(past_error)?)
    }

    fn denials(&self, account: &Key) -> Option<Key> {
        self.viewer
            .audits(&account.namespace)
            .then(|| access_log::record_key(&AccessVerb::Denied, account))
    }

    fn wait(&self, key: &Key) -> Option<String> {
        use Waiting as W;
        let (world, reconcilers) = self.controllers.as_ref()?;
        let is_fault = |it: &W| {
            matches!(
                it,
                W::PodBlocked { .. }
                    | W::InvalidSchedule { .. }
                    | W::ExpectedPodsUnknown { .. }
                    | W::PodCidr
                    | W::LoadBalancer { .. }
                    | W::Unreadable { .. }
                    | W::Broken { .. }
                    | W::SetAside { .. }
                    | W::TooLarge { .. }
            )
        };
        let waits = reconcilers::waiting_for(reconcilers, world, key, self.call.replica().now());
        waits
            .iter()
            .find(|(_, it)| is_fault(it))
            .map(|(_, it)| self.viewer.waiting_text(key, it))
    }

    fn is_recorded(&self, key: &Key) -> bool {
        self.mirror.as_ref().is_none_or(|it| it.records(key))
    }

    fn sees(&self, key: &Key) -> bool {
        self.viewer.sees(key)
    }

    fn is_administrator(&self) -> bool {
        self.viewer.is_administrator()
    }

    fn rights(&self) -> &dyn Rights {
        self.viewer
    }

    fn masked(&self, change: &Folded) -> (Value, Value) {
        self.viewer.masked_change(change)
    }

    fn secret_keys(&self, secret: &Arc<Object>) -> Option<Vec<String>> {
        let plain = self.call.registry().secrets().open(secret).ok()?.to_value();
        (self.mirror.is_none() || plain["data"].is_object()).then(|| {
            entries(&plain["data"])
                .map(|(key, _)| key.clone())
                .collect()
        })
    }

    fn certificate_end(&self, secret: &Arc<Object>) -> Option<Time> {
        let key = &secret.key;
        let is_current = self
            .store
            .view()
            .get(key)
            .is_some_and(|it| it.revision() == secret.revision());
        let may_read = self.viewer.sees_secret_values(&key.namespace)
            || (is_current && self.viewer.may(&access_to("get", key)));
        let plain = may_read
            .then(|| self.call.registry().secrets().open(secret))?
            .ok()?;
        let pem = STANDARD
            .decode(plain.to_value()["data"]["tls.crt"].as_str()?)
            .ok()?;
        let (_, pem) = x509_parser::pem::parse_x509_pem(&pem).ok()?;
        Some(Time::from_s(
            pem.parse_x509().ok()?.validity().not_after.timestamp(),
        ))
    }

    fn describe(&self, event: &Envelope) -> LogEvent {
        event_json::of_envelope(self.viewer, event)
    }

    fn is_out_of_time(&self) -> bool {
        Instant::now() > self.deadline
    }
}
