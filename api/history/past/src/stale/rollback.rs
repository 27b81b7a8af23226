//! The same search for `why`, which knows a failing workload, and not the change that somebody has taken back.

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, Object, PODS, View};
use kinds::catalog::Catalog;

use super::settings::{self, Settings};
use super::{Pod, Remedy, Search, StalePod, Workload, job, stays, workload};
use crate::history::Read;
use crate::reader::Reader;

/// The pod or its Job, if nothing replaces it, and it was made from a template which `workload` has had only in between, or has a
/// setting that an undo or a restore has taken back. Secrets are not compared.
pub fn after_rollback(
    reader: &Reader,
    catalog: &Catalog,
    view: &View,
    workload: &Arc<Object>,
    pod: Option<&Arc<Object>>,
    sees: &dyn Fn(&Key) -> bool,
) -> Read<Option<StalePod>> {
    let search = Search {
        reader,
        catalog,
        view,
        since: 0,
        changed: &BTreeSet::new(),
        sees,
        open: &|it| (it.key.resource != "secrets").then(|| it.to_value()),
    };
    match with_earlier_template(search, workload, pod)? {
        Some(stale) => Ok(Some(stale)),
        None => with_undone_setting(search, pod),
    }
}

fn with_earlier_template(
    search: Search,
    workload: &Object,
    pod: Option<&Arc<Object>>,
) -> Read<Option<StalePod>> {
    // Since the start of history, every other template is a later one. That spares most workloads the walk.
    if made_from_later_template(search, workload, pod)?.is_none() {
        return Ok(None);
    }
    let Some(since) = earlier_use_of_template(search.reader, workload)? else {
        return Ok(None);
    };
    made_from_later_template(Search { since, ..search }, workload, pod)
}

fn with_undone_setting(search: Search, pod: Option<&Arc<Object>>) -> Read<Option<StalePod>> {
    let reader = search.reader;
    let search = Search {
        since: reader.horizon(PODS),
        ..search
    };
    let Some(pod) = pod.and_then(|it| Pod::of(search, it)) else {
        return Ok(None);
    };
    let Some(creation) = pod.creation()? else {
        return Ok(None);
    };

    let mut undone = BTreeSet::new();
    for key in settings::sources_of(search, &pod, creation)? {
        let newest = reader.changes(&key, creation, search.view.revision).next();
        if (search.sees)(&key) && newest.transpose()?.is_some_and(|it| it.is_restore()) {
            undone.insert(key);
        }
    }

    let mut settings = Settings::new(Search {
        changed: &undone,
        ..search
    });
    let Some(source) = settings.carried_by(&pod, &mut BTreeSet::new())? else {
        return Ok(None);
    };
    stays(
        &pod,
        Workload::of(search, &pod)?.as_ref(),
        source,
        false,
        None,
    )
}

fn made_from_later_template(
    search: Search,
    workload: &Object,
    pod: Option<&Arc<Object>>,
) -> Read<Option<StalePod>> {
    if workload.key.resource == job::CRON_JOBS {
        return Ok(job::of_cron_job(search, &workload.key)?.into_iter().next());
    }
    let Some(pod) = pod.and_then(|it| Pod::of(search, it)) else {
        return Ok(None);
    };
    let Some(own) = Workload::of(search, &pod)?.filter(|it| it.has_later_template) else {
        return Ok(None);
    };

    let stale = stays(&pod, Some(&own), workload.key.clone(), true, None)?;
    Ok(stale.filter(|it| !matches!(it.remedy, Remedy::Restart(_))))
}

/// The last revision at which a workload had its present template, before it had another.
fn earlier_use_of_template(reader: &Reader, workload: &Object) -> Read<Option<u64>> {
    let template = |object: &Object| {
        if object.key.resource == job::CRON_JOBS {
            return job::template(object);
        }
        workload::template(&object.to_value())
    };
    let present = template(workload);

    let mut has_differed = false;
    for version in reader.lineage(&workload.key, workload.revision(), 0) {
        let version = version?;
        if !version.is_edit() {
            continue;
        }
        let Some(before) = reader.object(&workload.key, version.record.before)? else {
            break;
        };

        let is_same = template(&before) == present;
        if is_same && has_differed {
            return Ok(Some(version.record.revision - 1));
        }
        has_differed |= !is_same;
    }
    Ok(None)
}
