//! Compiles `etcd.proto` with protox. The crate etcd-client would make every build need `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=etcd.proto");
    tonic_prost_build::configure()
        .build_server(false)
        .compile_fds(protox::compile(["etcd.proto"], ["."])?)?;
    Ok(())
}
