//! Adds what Argo CD and Flux record to the chains of an answer, and advises on an object that one of them has deleted.

use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use audit::viewer::Viewer;
use diagnosis::{Reader, Records, Scene};
use eventstore::Key;
use gitops::Links;
use past::Read;
use protocol::Chain;

use crate::records::Stored;

/// `answer` is about `key`, and has its state and its diagnosis.
pub(super) fn add(
    call: &RequestContext,
    viewer: &Viewer,
    moment: &Moment,
    key: &Key,
    answer: &mut Chain,
) -> Read<()> {
    let records = Stored::new(call, viewer, None, call.deadline);
    let links = records.links();
    name_managers(&links, viewer, &mut answer.chain)?;

    let Some(state) = &mut answer.state else {
        return Ok(());
    };
    let Some(deletion) = &mut state.deletion else {
        return Ok(());
    };
    name_managers(&links, viewer, &mut deletion.chain)?;

    // A terminating object may have a diagnosis, and an answer advises once.
    let diagnosis = answer.diagnosis.as_ref();
    let has_advice = diagnosis.is_some_and(|it| it.repair.is_some() || it.git.is_some());
    let is_managed = deletion.chain.iter().any(|it| it.managed.is_some());
    if has_advice || !is_managed || !call.query.flag("diagnose") {
        return Ok(());
    }

    let scene = Scene {
        reader: &Reader::new(&records),
        at: moment.revision(),
        time: moment.time()?.unwrap_or(call.replica().now()),
        view: match moment {
            Moment::Now(view) => Some(view),
            Moment::Past { .. } => None,
        },
    };
    let advice = diagnosis::of_deleted(scene, key)?;
    state.repair = advice.repair;
    state.git = advice.git;
    Ok(())
}

fn name_managers(links: &Links, viewer: &Viewer, chain: &mut [protocol::Link]) -> Read<()> {
    for item in chain {
        let Some((key, revision)) = item.key.as_ref().zip(item.change_revision) else {
            continue;
        };
        let key = Key::new(&*key.resource, &*key.namespace, &*key.name);
        let link = past::retained(links.at(&key, revision))?.flatten();
        item.managed = link.map(|it| Box::new(audit::managed::managed_by(&it, viewer)));
    }
    Ok(())
}
