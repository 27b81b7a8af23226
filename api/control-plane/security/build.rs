//! Compiles `kms.proto` with protox, which needs no `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=kms.proto");
    // The server is for the tests.
    tonic_prost_build::configure()
        .btree_map(".")
        .compile_fds(protox::compile(["kms.proto"], ["."])?)?;
    Ok(())
}
