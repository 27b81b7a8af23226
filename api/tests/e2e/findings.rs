//! Runs scenarios of `../shared/findings/scenarios`, shell scripts that were written from public bug reports.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::cluster::{Cluster, reckon, run, said_by};
use crate::hosts::shared;
use crate::image;

/// The version of the test image that the scripts' pods run.
pub const IMAGE_VERSION: &str = "v1";

/// The scripts' folder. If it is missing, this says that the test is skipped.
pub fn scenarios() -> Option<PathBuf> {
    let folder = shared("findings/scenarios");
    if folder.is_none() {
        eprintln!("skipped: ../shared/findings/scenarios is not beside the checkout");
    }
    folder
}

/// Runs the scripts at the same time, each in its own namespace, and asserts that all exit with 0.
pub fn pass<const N: usize>(cluster: &Cluster, folder: &Path, names: [&str; N]) -> [Output; N] {
    let programs = Path::new(reckon()).parent().unwrap().display();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap());
    let commands = names.map(|name| {
        let mut bash = Command::new("bash");
        bash.arg(folder.join(name))
            .env("PATH", &path)
            // So that kubectl has no cached discovery of another cluster.
            .env("HOME", cluster.path(""))
            .env("KUBECONFIG", cluster.kubeconfig())
            .env("IMAGE", image::reference(IMAGE_VERSION))
            .env("PATIENCE", "3");
        bash
    });
    let outputs = std::thread::scope(|scope| {
        let running = commands.map(|mut bash| scope.spawn(move || run(&mut bash, "")));
        running.map(|thread| thread.join().unwrap())
    });
    for (name, output) in names.iter().zip(&outputs) {
        assert!(output.status.success(), "{name}: {}", said_by(output));
    }
    outputs
}
