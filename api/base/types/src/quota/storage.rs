//! What a PersistentVolumeClaim uses: itself and its bytes, in total and for its storage class.

use super::{Parts, Traits, Usage, VOLUME_CLAIMS};
use crate::Text;
use crate::json::text;
use crate::quantity::Quantity;

const STORAGE: &str = "requests.storage";
/// Between a class's name and the name that is limited for it.
const OF_CLASS: &str = ".storageclass.storage.k8s.io/";
/// Overrides `spec.storageClassName`.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";

pub(super) fn can_use(name: &str) -> bool {
    let name = name.split_once(OF_CLASS).map_or(name, |(_, name)| name);
    matches!(name, VOLUME_CLAIMS | STORAGE)
}

pub(super) fn usage(claim: &Parts) -> Usage {
    let (spec, status) = (&claim.spec, &claim.status);
    let attribute_classes = [
        &spec["volumeAttributesClassName"],
        &status["currentVolumeAttributesClassName"],
        &status["modifyVolumeStatus"]["targetVolumeAttributesClassName"],
    ];
    let attribute_classes = attribute_classes.map(text).into_iter();
    let attribute_classes = attribute_classes.filter(|name| !name.is_empty());
    let mut usage = Usage {
        traits: Traits::VolumeClaim(attribute_classes.map(Text::from).collect()),
        ..Usage::default()
    };
    // After a failed expansion the request may be lowered below what the volume has.
    let allocated = Quantity::from_json(&status["allocatedResources"]["storage"]);
    let bytes = Quantity::from_json(&spec["resources"]["requests"]["storage"])
        .and_then(|requested| allocated.max(Some(requested)))
        .map(|size| match Quantity::units(size.value()) {
            whole if whole > size => whole,
            _ => size,
        });
    let class = claim.metadata.annotations[CLASS_ANNOTATION].as_str();
    let class = class.unwrap_or(text(&spec["storageClassName"]));
    for (name, amount) in [(VOLUME_CLAIMS, Some(Quantity::units(1))), (STORAGE, bytes)] {
        let Some(amount) = amount else { continue };
        if !class.is_empty() {
            usage.set(&format!("{class}{OF_CLASS}{name}"), amount.clone());
        }
        usage.set(name, amount);
    }
    usage
}
