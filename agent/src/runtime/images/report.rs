//! The node's `status.images`, from which the scheduler learns where a pod's images already are.

use crate::runtime::{ContainerRuntime, StoredImage};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// The kubelet's limits.
const MAX_IMAGES: usize = 50;
const MAX_NAMES: usize = 5;

/// Lists the images after a delay. None if the runtime does not answer, which the node's Ready condition reports.
pub async fn list_after(delay: Duration, runtime: Arc<dyn ContainerRuntime>) -> Option<Vec<Value>> {
    tokio::time::sleep(delay).await;
    runtime.list_images().await.ok().map(largest)
}

/// In a stable order, so that an unchanged set of images does not change the status.
fn largest(mut images: Vec<StoredImage>) -> Vec<Value> {
    images.retain(|image| !image.names.is_empty());
    for image in &mut images {
        // Pods name tags far more often than digests.
        (image.names).sort_by_key(|name| (name.contains('@'), name.clone()));
        image.names.truncate(MAX_NAMES);
    }
    images.sort_by(|a, b| (b.size_bytes, &a.names).cmp(&(a.size_bytes, &b.names)));
    let images = images.into_iter().take(MAX_IMAGES);
    images
        .map(|image| json!({"names": image.names, "sizeBytes": image.size_bytes}))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_the_largest_images_with_their_tags_first() {
        let image = |size_bytes: u64| StoredImage {
            names: ["a@sha256:0", "f:1", "e:1", "d:1", "c:1", "b:1"]
                .map(String::from)
                .into(),
            size_bytes,
            ..StoredImage::default()
        };
        let unnamed = StoredImage {
            size_bytes: 99,
            ..StoredImage::default()
        };
        let reported = largest((1..=60).map(image).chain([unnamed]).collect());
        assert_eq!(
            (reported.len(), &reported[0]),
            (
                MAX_IMAGES,
                &json!({"names": ["b:1", "c:1", "d:1", "e:1", "f:1"], "sizeBytes": 60})
            )
        );
    }
}
