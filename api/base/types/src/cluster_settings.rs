//! The names of the object that holds the cluster's settings, and of its CustomResourceDefinition.

use crate::definition::DEFINITIONS;

pub const GROUP: &str = "reckon.dev";
pub const KIND: &str = "ClusterSettings";
pub const PLURAL: &str = "clustersettings";
/// As the store names it.
pub const RESOURCE: &str = "reckon.dev/clustersettings";
/// The only object of its kind.
pub const NAME: &str = "cluster";
pub const DEFINITION_NAME: &str = "clustersettings.reckon.dev";

pub fn is_definition(resource: &str, name: &str) -> bool {
    resource == DEFINITIONS && name == DEFINITION_NAME
}
