//! Keeps Helm's records as a HelmRelease of Flux has left them. Its controller compares the newest record with its status, and upgrades
//! again if they differ, even without drift correction.

use eventstore::{Key, namespace_of};
use gitops::{Links, Work};
use past::operation::HelmRecord;
use past::{Read, Version};

use super::Adjustments;
use super::newer::is_newer;
use crate::inputs::{Inputs, Pairs};
use crate::reason::{Exemption, Reason};

pub(super) fn keep(inputs: &Inputs, pairs: &Pairs, target: &mut Adjustments) -> Read<()> {
    let links = Links::new(inputs.reader);
    for (key, (_, is)) in pairs {
        let is_deleted = |it: Key| is_newer(pairs, &it) && !target.replacements.contains_key(&it);
        if HelmRecord::of(key).is_none()
            || namespace_of(key).is_some_and(is_deleted)
            || !is_in_use(inputs, &links, key)?
        {
            continue;
        }

        target.replacements.insert(key.clone(), is.clone());
        let reason = Reason::Exempt {
            why: Exemption::ReleaseRecord,
            is_named: inputs.is_named(key) || inputs.answers.reverts(key),
        };
        target.notes.add(key, reason);
    }
    Ok(())
}

/// Whether a HelmRelease that exists made the record's last edit. The records that went with its deletion return with it.
fn is_in_use(inputs: &Inputs, links: &Links, record: &Key) -> Read<bool> {
    let later = inputs.reader.changes(record, inputs.since, u64::MAX);
    let later: Vec<Version> = later.collect::<Read<_>>()?;
    let Some(edit) = later.iter().find(|it| it.is_edit()) else {
        return Ok(false);
    };
    let Some(link) = links.of(edit)? else {
        return Ok(false);
    };
    let Some((then, now)) = link.manager.as_ref().zip(inputs.view.get(&link.key)) else {
        return Ok(false);
    };

    Ok(link.work != Work::Deletion || now.uid().to_string() != then.uid())
}
