//! Compiles the protocols with protox, so that this crate needs no `protoc`.

const FILES: [&str; 8] = [
    "agent.proto",
    "storage.proto",
    "plugins/csi.proto",
    "plugins/devices.proto",
    "plugins/dra.proto",
    "plugins/pod_resources.proto",
    "plugins/pod_resources_alpha.proto",
    "plugins/registration.proto",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for file in FILES {
        println!("cargo:rerun-if-changed={file}");
    }
    let files = protox::compile(FILES, ["."])?;
    tonic_prost_build::configure()
        .build_client(true)
        .build_server(true)
        .compile_fds(files)?;
    println!("cargo:rerun-if-changed=cri.proto");
    tonic_prost_build::configure()
        .build_server(false)
        .compile_fds(protox::compile(["cri.proto"], ["."])?)?;
    Ok(())
}
