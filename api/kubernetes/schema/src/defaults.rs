//! Defaults that the schemas state. Most of Kubernetes' defaults are code, and are hooks in `resources/`; these run before them.

use super::{Schema, Shape, Type};
use serde_json::Value;

/// Sets what is absent and has a default in the schema, at any depth, in structs that are there.
pub fn default(schema: &Schema, value: &mut Value) {
    if let Some(node) = schema.structural() {
        node.apply_defaults(value);
        return;
    }
    let (Shape::Struct(fields), Value::Object(map)) = (&schema.shape, value) else {
        return;
    };
    for field in &fields.list {
        if let Some(default) = &field.default
            && map.get(&field.name).is_none_or(Value::is_null)
        {
            map.insert(field.name.clone(), default.clone());
        }
    }
    for (name, value) in map.iter_mut() {
        if let Some(field) = fields.get(name) {
            inside(&field.ty, value);
        }
    }
}

fn inside(ty: &Type, value: &mut Value) {
    match (ty, value) {
        (Type::List(element), Value::Array(items)) => {
            items.iter_mut().for_each(|item| inside(element, item))
        }
        (Type::Map(element), Value::Object(map)) => {
            map.values_mut().for_each(|value| inside(element, value))
        }
        (Type::Named(_), value) => {
            if let Some(schema) = ty.schema() {
                default(schema, value);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SchemaSet;
    use serde_json::json;

    /// A new default would change a stored template when it is applied again, and so start a rollout.
    #[test]
    fn the_schemas_state_no_default_that_an_earlier_release_lacks() {
        let mut found = Vec::new();
        for schema in SchemaSet::builtin().schemas() {
            let defaulted = schema.fields().iter().filter(|it| it.default.is_some());
            found.extend(defaulted.map(|it| format!("{}.{}", schema.short_name(), it.name)));
        }

        let known = "PodCertificateRequestSpec.maxExpirationSeconds \
            AzureDiskVolumeSource.kind AzureDiskVolumeSource.cachingMode AzureDiskVolumeSource.fsType AzureDiskVolumeSource.readOnly \
            ContainerPort.protocol FileKeySelector.optional GRPCAction.service \
            ISCSIPersistentVolumeSource.iscsiInterface ISCSIVolumeSource.iscsiInterface \
            RBDPersistentVolumeSource.keyring RBDPersistentVolumeSource.pool RBDPersistentVolumeSource.user \
            RBDVolumeSource.keyring RBDVolumeSource.pool RBDVolumeSource.user ReplicationControllerSpec.replicas \
            ScaleIOPersistentVolumeSource.fsType ScaleIOPersistentVolumeSource.storageMode \
            ScaleIOVolumeSource.fsType ScaleIOVolumeSource.storageMode ServicePort.protocol DeviceToleration.operator";
        assert_eq!(found.join(" "), known);
    }

    #[test]
    fn stated_defaults_are_set_where_absent() {
        let schema = SchemaSet::builtin()
            .get("io.k8s.api.core.v1.Service")
            .unwrap();
        let mut service = json!({"spec": {"ports": [{"port": 1}, {"port": 2, "protocol": "UDP"}]}});
        default(schema, &mut service);
        assert_eq!(
            service,
            json!({"spec": {"ports": [{"port": 1, "protocol": "TCP"}, {"port": 2, "protocol": "UDP"}]}})
        );
    }
}
