//! The catalog as of each revision.
//!
//! Every change of the set of resources publishes a new immutable catalog. Requests take the newest, or under `/at/` the one that was in
//! force at their revision.

use kinds::catalog::{Catalog, CatalogError};
use kinds::kind::{Kind, Resource};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::watch;

/// Superseded catalogs that are kept. Revisions before the oldest are read with the oldest.
const MAX_PAST_CATALOGS: usize = 256;

/// One server's catalogs. Cheap to clone. The default has only the built-in resources.
#[derive(Clone)]
pub struct Catalogs(watch::Sender<History>);

struct History {
    current: Published,
    /// Oldest first.
    past: VecDeque<Published>,
}

struct Published {
    /// The first revision at which it is in force.
    since: u64,
    catalog: Arc<Catalog>,
}

impl Default for Catalogs {
    fn default() -> Self {
        let current = Published {
            since: 0,
            catalog: Catalog::builtin(),
        };
        Self(watch::Sender::new(History {
            current,
            past: VecDeque::new(),
        }))
    }
}

impl Catalogs {
    pub fn current(&self) -> Arc<Catalog> {
        self.0.borrow().current.catalog.clone()
    }

    /// The catalog that was in force at `revision`.
    pub fn at(&self, revision: u64) -> Arc<Catalog> {
        let history = self.0.borrow();
        let found = history
            .newest_first()
            .find(|published| published.since <= revision);
        found
            .or(history.past.front())
            .unwrap_or(&history.current)
            .catalog
            .clone()
    }

    /// Adds a resource from `revision` on.
    pub fn register(&self, revision: u64, resource: Resource) -> Result<(), CatalogError> {
        self.publish(revision, |catalog| catalog.with_resource(resource))
    }

    /// Removes a resource, named as in the store, from `revision` on. Its objects stay in the store, and its watches end.
    pub fn remove(&self, revision: u64, resource: &str) -> Result<(), CatalogError> {
        self.publish(revision, |catalog| catalog.without_resource(resource))
    }

    /// Replaces the current catalog in one step, from `revision` on. The past is not rewritten: an earlier revision than the current
    /// catalog's counts as that one.
    pub fn publish(
        &self,
        revision: u64,
        change: impl FnOnce(&Catalog) -> Result<Catalog, CatalogError>,
    ) -> Result<(), CatalogError> {
        let mut result = Ok(());
        self.0.send_if_modified(|history| {
            result =
                change(&history.current.catalog).map(|catalog| history.push(revision, catalog));
            result.is_ok()
        });
        result
    }

    /// Waits until `kind`'s resource is not in the current catalog, and returns the revision at which it left.
    pub async fn removed(&self, kind: &Kind) -> u64 {
        let mut changes = self.0.subscribe();
        let history = changes
            .wait_for(|history| !history.current.catalog.contains(kind))
            .await
            .expect("self holds the sender");
        let without = history
            .newest_first()
            .take_while(|published| !published.catalog.contains(kind));
        without.last().unwrap_or(&history.current).since
    }
}

impl History {
    fn newest_first(&self) -> impl Iterator<Item = &Published> {
        [&self.current].into_iter().chain(self.past.iter().rev())
    }

    fn push(&mut self, revision: u64, catalog: Catalog) {
        if revision > self.current.since {
            if self.past.len() == MAX_PAST_CATALOGS {
                self.past.pop_front();
            }
            // The rendered documents are megabytes, and are rarely asked of the past.
            let catalog = Arc::new(self.current.catalog.without_caches());
            self.past.push_back(Published {
                since: self.current.since,
                catalog,
            });
            self.current.since = revision;
        }
        self.current.catalog = Arc::new(catalog);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use kinds::resources::core::secret;

    fn has_secrets(catalog: Arc<Catalog>) -> bool {
        catalog.by_resource("secrets").is_some()
    }

    #[test]
    fn each_revision_has_the_catalog_of_its_time() {
        let catalogs = Catalogs::default();
        catalogs.remove(10, "secrets").unwrap();
        catalogs.register(20, secret::KIND.to_resource()).unwrap();
        assert!(catalogs.register(25, secret::KIND.to_resource()).is_err());
        for (revision, expected) in [
            (0, true),
            (9, true),
            (10, false),
            (19, false),
            (20, true),
            (99, true),
        ] {
            assert_eq!(has_secrets(catalogs.at(revision)), expected, "{revision}");
        }
        catalogs.remove(5, "secrets").unwrap();
        assert!(
            has_secrets(catalogs.at(5))
                && !has_secrets(catalogs.at(20))
                && !has_secrets(catalogs.current())
        );
    }

    #[test]
    fn history_is_bounded_and_older_revisions_get_the_oldest_catalog() {
        let catalogs = Catalogs::default();
        catalogs.remove(1, "secrets").unwrap();
        let publish = |revision: usize| {
            catalogs
                .publish(revision as u64, |catalog| Ok(catalog.without_caches()))
                .unwrap()
        };
        (2..=MAX_PAST_CATALOGS).for_each(publish);
        assert!(has_secrets(catalogs.at(0)));
        publish(MAX_PAST_CATALOGS + 1);
        assert!(!has_secrets(catalogs.at(0)));
    }

    #[test]
    fn removal_is_noticed_even_if_the_resource_is_registered_again() {
        let catalogs = Catalogs::default();
        let secrets = catalogs.current().by_resource("secrets").unwrap().clone();
        let mut removed = Box::pin(catalogs.removed(&secrets));
        catalogs.remove(3, "pods").unwrap();
        assert_eq!((&mut removed).now_or_never(), None);
        catalogs.remove(4, "secrets").unwrap();
        catalogs.register(5, secret::KIND.to_resource()).unwrap();
        assert_eq!(removed.now_or_never(), Some(4));
    }
}
