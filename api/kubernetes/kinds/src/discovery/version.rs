//! `/version`: which Kubernetes this is like. kubectl compares its own number with it and warns past one minor version.

use serde_json::{Value, json};
use types::KUBERNETES_VERSION;
use types::build::Build;

/// The release whose API is served.
const MAJOR: &str = "1";

/// The document; `platform` is written as `linux/amd64`.
pub fn document(build: &Build, platform: &str) -> Value {
    let minor = types::kubernetes_minor();
    json!({
        "major": MAJOR,
        "minor": minor.to_string(),
        "emulationMajor": MAJOR,
        "emulationMinor": minor.to_string(),
        "minCompatibilityMajor": MAJOR,
        "minCompatibilityMinor": (minor - 1).to_string(),
        "gitVersion": git_version(build.version),
        "gitCommit": build.commit,
        "gitTreeState": if build.is_modified { "dirty" } else { "clean" },
        "buildDate": build.date,
        "goVersion": "",
        "compiler": "rustc",
        "platform": platform,
    })
}

/// `v1.38.0+reckon.0.7.0`: a semantic version, whose build part says who serves it.
pub fn git_version(build: &str) -> String {
    format!("v{KUBERNETES_VERSION}+reckon.{build}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_has_the_fields_of_the_reference() {
        let build = Build {
            version: "0.1.0",
            ..Build::WITHOUT_COMMIT
        };
        let document = document(&build, "linux/amd64");
        assert_eq!(document["gitVersion"], "v1.38.0+reckon.0.1.0");
        assert_eq!(
            [&document["minor"], &document["minCompatibilityMinor"]],
            ["38", "37"]
        );
        let Some(reference) = crate::resources::recorded::reference("version.json") else {
            return;
        };
        let keys = |value: &Value| {
            value
                .as_object()
                .map(|map| map.keys().cloned().collect::<Vec<_>>())
        };
        assert_eq!(keys(&document), keys(&reference));
        for key in ["major", "minor", "emulationMinor", "platform"] {
            assert_eq!(document[key], reference[key], "{key}");
        }
    }
}
