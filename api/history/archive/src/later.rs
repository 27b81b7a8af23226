//! Reads the records that must not go back in time, such as revocations, from the files beyond a gap or a damaged file.

use std::collections::BTreeMap;

use eventstore::{Envelope, Key, Object, Outcomes, State, View, decode};
use uuid::Uuid;

use super::chain::{read_page, read_segment};
use super::{Archive, ArchiveError, Gap, StoredFile, tail};

pub struct Later {
    /// The loaded state, with the newest readable version of each wanted record.
    pub view: View,
    /// The revisions that may have changed a record, and that neither a file nor a later base has.
    pub unreadable: Vec<Gap>,
}

/// `highest`: the last revision that any file tells of.
pub async fn read(
    archive: &Archive,
    cluster: Uuid,
    (loaded, highest): (&View, u64),
    is_wanted: fn(&Key) -> bool,
) -> Result<Later, ArchiveError> {
    let (mut reached, mut unreadable) = (loaded.revision, Vec::new());

    let mut state = State::restore(loaded.clone(), [], [], [], Outcomes::default());
    let contents = archive.contents(cluster).await?;
    for (revision, pages) in contents.bases.range(reached + 1..).rev() {
        if let Some(records) = of_base(archive, pages, is_wanted).await? {
            loaded
                .objects()
                .filter(|it| is_wanted(&it.key))
                .for_each(|it| state.remove_base_object(&it.key));
            records
                .into_iter()
                .for_each(|it| drop(state.insert_base_object(it)));
            reached = *revision;
            break;
        }
    }
    for file in contents.since(reached).segments.values() {
        let segment = match read_segment(archive, file).await {
            Ok(segment) if segment.head.cluster == cluster => segment,
            Ok(_) | Err(ArchiveError::File { .. }) => continue,
            Err(error) => return Err(error),
        };
        unreadable.push(Gap {
            first: reached + 1,
            last: segment.head.first.saturating_sub(1),
        });
        for event in segment.events {
            let Some(envelope) = decode::<Envelope>(&event.envelope)
                .ok()
                .filter(|it| it.last > reached)
            else {
                continue;
            };
            for (key, object) in tail::versions(&envelope, event.bodies, is_wanted) {
                state.remove_base_object(&key);
                if let Some(object) = object {
                    state.insert_base_object(object);
                }
            }
        }
        reached = reached.max(segment.head.last);
    }
    unreadable.push(Gap {
        first: reached + 1,
        last: highest,
    });
    unreadable.retain(|gap| gap.first <= gap.last);
    Ok(Later {
        view: state.view().clone(),
        unreadable,
    })
}

/// None: the base is incomplete or damaged.
async fn of_base(
    archive: &Archive,
    pages: &BTreeMap<u32, StoredFile>,
    is_wanted: fn(&Key) -> bool,
) -> Result<Option<Vec<Object>>, ArchiveError> {
    let mut records = Vec::new();
    for (file, number) in pages.values().zip(0..) {
        let page = match read_page(archive, file).await {
            Ok(page) if page.head.page == number => page,
            Ok(_) | Err(ArchiveError::File { .. }) => break,
            Err(error) => return Err(error),
        };
        records.extend(page.objects.into_iter().filter(|it| is_wanted(&it.key)));
        if page.head.next.is_none() {
            return Ok(Some(records));
        }
    }
    Ok(None)
}
