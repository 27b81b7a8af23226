//! Compiles clients for the server's `log.proto` and for etcd. The packages that own these files would bring RocksDB along.

const FOLDERS: [&str; 2] = [
    "../../api/control-plane/server",
    "../../api/programs/adoption",
];
const FILES: [&str; 2] = ["log.proto", "etcd.proto"];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for (folder, file) in FOLDERS.iter().zip(FILES) {
        println!("cargo:rerun-if-changed={folder}/{file}");
    }
    tonic_prost_build::configure()
        .build_server(false)
        .bytes(".")
        .compile_fds(protox::compile(FILES, FOLDERS)?)?;
    Ok(())
}
