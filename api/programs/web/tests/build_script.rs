//! What the build script generates, and the build on a machine without npm.

use std::process::Command;

#[test]
fn without_npm_the_console_is_left_out_unless_it_is_required() {
    for (setting, assets, message) in [
        (
            "",
            Some("&[]"),
            "warning=npm was not found, so the web console is left out",
        ),
        ("off", Some("&[]"), "cfg=without_console"),
        ("on", None, "failed to run npm"),
        ("yes", None, "must be on or off"),
    ] {
        let out = tempfile::tempdir().unwrap();
        let mut script = Command::new(env!("BUILD_SCRIPT"));
        script.envs([("PATH", out.path()), ("OUT_DIR", out.path())]);
        let output = script.env("RECKON_CONSOLE", setting).output().unwrap();
        let written = std::fs::read_to_string(out.path().join("assets.rs")).ok();
        assert_eq!(
            (output.status.success(), written.as_deref()),
            (assets.is_some(), assets),
            "{output:?}"
        );
        assert!(format!("{output:?}").contains(message), "{output:?}");
    }
}

#[test]
#[cfg(not(without_console))]
fn the_build_generates_a_type_for_each_schema() {
    let types = include_str!(concat!(env!("OUT_DIR"), "/ui/api/types.ts"));
    let document = include_str!("../../../base/protocol/openapi.json");
    let document: serde_json::Value = serde_json::from_str(document).unwrap();

    let schemas = document["components"]["schemas"].as_object().unwrap();
    assert!(schemas.contains_key("Change"));
    for name in schemas.keys() {
        let is_declared = |keyword| types.contains(&format!("export {keyword} {name} "));
        assert!(is_declared("interface") || is_declared("type"), "{name}");
    }
}
