//! Each row runs in a process of its own, because the environment decides.

use std::process::Command;

use super::*;

const TEST: &str = "tests::a_missing_prerequisite_fails_unless_it_is_waived";

#[test]
fn a_missing_prerequisite_fails_unless_it_is_waived() -> std::io::Result<()> {
    if let Some(name) = variable("NEEDS") {
        let runs = match name.as_str() {
            "reference" => reference("helm").is_some(),
            "released" => build("released", "OLD").is_some(),
            name => program(name).is_some(),
        };
        println!("outcome: {}", if runs { "runs" } else { "skips" });
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    File::create(folder.path().join("helm"))?;
    let skipped = folder.path().join("skipped");
    for (name, variables, outcome) in [
        ("helm", "PATH=.", "runs"),
        ("helm", "PATH=none", "fails"),
        ("helm", "PATH=none RECKON_SKIP=helmet,moto", "fails"),
        ("helm", "PATH=none RECKON_SKIP=moto,helm", "skips"),
        ("helm", "PATH=. RECKON_SKIP=helm", "skips"),
        ("helm", "PATH=none RECKON_SKIP_MISSING=1", "skips"),
        ("helm", "PATH=. RECKON_SKIP_MISSING=1", "runs"),
        ("released", "OLD=helm", "runs"),
        ("released", "OLD=none", "fails"),
        ("released", "", "fails"),
        ("released", "RECKON_SKIP=released", "skips"),
        ("reference", "RECKON_REFERENCE=.", "runs"),
        ("reference", "RECKON_REFERENCE=none", "fails"),
        ("reference", "RECKON_REFERENCE=", "skips"),
        ("reference", "CI=true", "skips"),
    ] {
        File::create(&skipped)?;
        let output = Command::new(env::current_exe()?)
            .args(["--exact", TEST, "--show-output"])
            .current_dir(&folder)
            .env_clear()
            .envs([("NEEDS", name), ("RECKON_SKIPPED", "skipped")])
            .envs(variables.split(' ').filter_map(|it| it.split_once('=')))
            .output()?;
        let (message, record) = match outcome {
            "fails" => (format!("set RECKON_SKIP={name}"), String::new()),
            "skips" => ("outcome: skips".into(), format!("{name}: {TEST}\n")),
            _ => ("outcome: runs".into(), String::new()),
        };
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(
            (
                output.status.success(),
                printed.contains(&message),
                std::fs::read_to_string(&skipped)?
            ),
            (outcome != "fails", true, record),
            "{name} with {variables}: {printed}"
        );
    }
    Ok(())
}
