//! The annotations by which the volume controller, the scheduler and provisioners cooperate.

/// On a claim that has been bound. Without its volume it is Lost, and never Pending again.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// On a claim or a volume whose reference to the other was not set by a user.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
/// On a claim or a volume: the predecessor of `spec.storageClassName`, which it overrides.
pub const CLASS: &str = "volume.beta.kubernetes.io/storage-class";
/// On a volume of an in-tree plugin: the CSI driver that has taken it over.
pub const MIGRATED_TO: &str = "pv.kubernetes.io/migrated-to";
/// On a volume whose file system has not been expanded yet: its earlier size.
pub const PRE_RESIZE_CAPACITY: &str = "volume.alpha.kubernetes.io/pre-resize-capacity";
/// On a volume: the provisioner that created it, and will delete it.
pub const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// On a claim: the node of its first consumer. The provisioner removes it to have another node chosen.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// On a claim: the provisioner that should create its volume.
pub const STORAGE_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
pub const BETA_STORAGE_PROVISIONER: &str = "volume.beta.kubernetes.io/storage-provisioner";
