//! Counts the built-in volumes for the status, because no backup holds their data.

use eventstore::{Object, View};
use types::local_volume::{LocalVolume, PROVISIONER};
use types::references::VOLUMES;

pub(crate) fn count(view: &View) -> usize {
    let volumes = view.list(VOLUMES, None);
    volumes.filter(|volume| has_local_data(volume)).count()
}

fn has_local_data(volume: &Object) -> bool {
    // The search of the bytes comes first, because decoding every volume would be slow.
    str::from_utf8(&volume.bytes).is_ok_and(|json| json.contains(PROVISIONER))
        && LocalVolume::read(&volume.to_value()).is_some_and(|it| it.has_data())
}
