//! The container images that nodes report in `status.images`, by the hash of each name.

use super::{CachedObject, name_hash};
use imbl::OrdMap;
use serde::Deserialize;
use types::json::or_default;

/// Identifies an image name. A collision can only distort a score.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageId(u64);

impl ImageId {
    /// A name without a tag or digest means the tag `latest`.
    pub(super) fn of(name: &str) -> Self {
        if name.rfind(':') <= name.rfind('/') {
            return Self(name_hash(&[&format!("{name}:latest")]));
        }
        Self(name_hash(&[name]))
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ImageJson {
    #[serde(deserialize_with = "or_default")]
    names: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    size_bytes: i64,
}

/// One node's images with their sizes in bytes, sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeImages(Vec<(ImageId, i64)>);

impl NodeImages {
    pub(super) fn of(images: &[ImageJson]) -> Self {
        let mut sizes = Vec::new();
        for image in images {
            let names = image.names.iter();
            sizes.extend(names.map(|name| (ImageId::of(name), image.size_bytes)));
        }
        sizes.sort_unstable();
        sizes.dedup_by_key(|(id, _)| *id);
        sizes.shrink_to_fit();
        Self(sizes)
    }

    pub fn size(&self, image: ImageId) -> Option<i64> {
        let position = self.0.binary_search_by_key(&image, |(id, _)| *id).ok()?;
        Some(self.0[position].1)
    }
}

/// How many nodes have each image.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ImageCounts(OrdMap<ImageId, i64>);

impl ImageCounts {
    pub(super) fn update(&mut self, before: Option<&CachedObject>, after: Option<&CachedObject>) {
        let [before, after] = [before, after].map(|cached| Some(&cached?.node()?.images));
        if before == after {
            return;
        }
        for (images, sign) in [(before, -1), (after, 1)] {
            for (id, _) in images.into_iter().flat_map(|images| &images.0) {
                match self.nodes_with(*id) + sign {
                    0 => self.0.remove(id),
                    count => self.0.insert(*id, count),
                };
            }
        }
    }

    pub fn nodes_with(&self, image: ImageId) -> i64 {
        self.0.get(&image).copied().unwrap_or(0)
    }
}
