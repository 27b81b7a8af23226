//! PodTemplate: a pod template stored on its own.

use super::pod::{validation, warnings, workload};
use crate::kind::{Column, Context, Hooks, KindRow};
use crate::resources::strategy::count_generation;
use crate::table::{NAME, column, containers_and_images, labels, name};
use serde_json::Value;

pub static KIND: KindRow = KindRow {
    kind: "PodTemplate",
    plural: "podtemplates",
    singular: "podtemplate",
    schema: "io.k8s.api.core.v1.PodTemplate",
    columns: COLUMNS,
    returns_deleted: true,
    generation: true,
    hooks: Hooks {
        default: |object| {
            object
                .as_object_mut()
                .into_iter()
                .for_each(workload::default_template)
        },
        prepare_update,
        validate: |object| validation::template(&object["template"], "template"),
        warnings: |old, new| {
            warnings::of_template(
                old.map(|old| &old["template"]),
                &new["template"],
                "template",
            )
        },
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Containers",
        "string",
        0,
        "Names of each container in the template.",
    ),
    column(
        "Images",
        "string",
        0,
        "Images referenced by each container in the template.",
    ),
    column(
        "Pod Labels",
        "string",
        0,
        "The labels for the pod template.",
    ),
];

fn cells(object: &Value, _: i64) -> Vec<Value> {
    let template = &object["template"];
    let [containers, images] = containers_and_images(template);
    vec![
        name(object),
        containers,
        images,
        labels(&template["metadata"]["labels"]),
    ]
}

fn prepare_update(old: &Value, new: &mut Value, _: &Context) {
    let changed = old["template"] != new["template"];
    count_generation(old, new, changed);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::Cases;
    use crate::resources::strategy::update;
    use crate::testing::template;
    use serde_json::json;

    #[test]
    fn the_template_is_defaulted_validated_and_counted() {
        let cases = Cases::new(&KIND, json!({"template": template("Never")}));
        let old = cases.created("{}");
        assert_eq!(old["template"]["spec"]["dnsPolicy"], "ClusterFirst");
        assert_eq!(cases.cells(&old), "a|c|i:1|app=a");
        let new = cases.updated(update, &old, r#"{"template": {"spec": {"hostname": "h"}}}"#);
        assert_eq!(new["metadata"]["generation"], 2);
        cases.check_creates(&[(
            r#"{"template": null}"#,
            &["template.spec.containers: Required"],
        )]);
    }
}
