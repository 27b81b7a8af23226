//! No create takes a namespace past its ResourceQuota for pods or ConfigMaps.

use super::{CONFIG_MAPS, Change, Objects, PODS, QUOTAS, Violation, is_active};
use types::json::text;

pub(super) fn check(objects: &Objects, change: &Change) -> Result<(), Violation> {
    let (resource, namespace) = (&*change.key.resource, &*change.key.namespace);
    if change.created().is_none() || ![PODS, CONFIG_MAPS].contains(&resource) {
        return Ok(());
    }
    for quota in objects.list(QUOTAS, namespace) {
        let Ok(hard) = text(&quota["status"]["hard"][resource]).parse::<usize>() else {
            continue;
        };
        let objects = objects.list(resource, namespace);
        let used = objects.filter(|object| is_active(object)).count();
        if used > hard {
            let detail = format!("makes {used} {resource}, but the quota is {hard}");
            return change.violates("quotas hold", &detail);
        }
    }
    Ok(())
}
