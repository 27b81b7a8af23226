//! The traits build without the libraries of their real implementations, so a package that names one does not wait for RocksDB or tonic.

use std::process::Command;

#[test]
fn depends_on_no_storage_or_rpc_library() {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--edges", "normal", "--prefix", "none"])
        .args(["--package", env!("CARGO_PKG_NAME")])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let tree = String::from_utf8(output.stdout).unwrap();
    let has = |name| {
        tree.lines()
            .any(|line| line.split(' ').next() == Some(name))
    };
    assert!(has("tokio"), "{tree}");
    for name in ["rocksdb", "tonic", "hyper", "nix"] {
        assert!(!has(name), "depends on {name}:\n{tree}");
    }
}
