//! `examples/traefik`: unmodified Traefik, in a pod, routes requests by an Ingress and by a Gateway.

use std::process::Command;

use crate::harness::cluster::{Cluster, Options};
use crate::harness::hosts::succeed;
use crate::harness::wait;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/traefik");

#[test]
#[ignore = "long"]
fn full_traefik_routes_by_ingress_and_by_gateway() {
    let Some(traefik) = prerequisites::program("traefik") else {
        return;
    };
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[],
    });
    let images = cluster.path("images").display().to_string();
    let mut build = Command::new(format!("{EXAMPLE}/build-image"));
    succeed(build.arg(&images).env("TRAEFIK", traefik), "");
    cluster.up();
    let demo = cluster.reckon(&["demo-image", "web:1", "--to", &images]);
    assert!(demo.status.success(), "{demo:?}");
    let definitions = prerequisites::reference("manifests/gateway-api/01-standard.yaml.gz");
    if let Some(definitions) = &definitions {
        let definitions = succeed(Command::new("zcat").arg(definitions), "");
        let mut apply = cluster.kubectl_command(&["apply", "--server-side", "-f", "-"]);
        succeed(&mut apply, &definitions);
    }
    let apply = |file: &str| cluster.kubectl(&["apply", "-f", &format!("{EXAMPLE}/{file}")]);
    for file in ["traefik.yaml", "web.yaml", "ingress.yaml"] {
        apply(file);
    }

    // Traefik copies its Service's address into the status.
    let address = published(
        &cluster,
        "ingress/web",
        ".status.loadBalancer.ingress[0].ip",
    );
    wait_for_answer(&address, "ingress.example.com", "1 200");
    wait_for_answer(&address, "gateway.example.com", "404 page not found 404");
    if definitions.is_some() {
        apply("gateway.yaml");
        let gateway = published(&cluster, "gateway/web", ".status.addresses[0].value");
        wait_for_answer(&gateway, "gateway.example.com", "1 200");
        let accepted = r#".status.parents[0].conditions[?(@.type=="Accepted")].status"#;
        assert_eq!(published(&cluster, "httproute/web", accepted), "True");
    }

    // Its watches follow the endpoints and the routes.
    cluster.kubectl(&["delete", "pods", "-l", "app=web"]);
    wait_for_answer(&address, "ingress.example.com", "1 200");
    cluster.kubectl(&["delete", "ingress/web"]);
    wait_for_answer(&address, "ingress.example.com", "404 page not found 404");
    cluster.stop();
}

fn published(cluster: &Cluster, object: &str, field: &str) -> String {
    let format = format!("jsonpath={{{field}}}");
    wait::until(&format!("{field} of {object}"), 120, || {
        let output = cluster.kubectl_with(&["get", object, "-o", &format], "");
        match String::from_utf8_lossy(&output.stdout).as_ref() {
            "" => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
            value => Ok(value.to_owned()),
        }
    })
}

/// `expected` is the body and the status code.
fn wait_for_answer(address: &str, host: &str, expected: &str) {
    wait::until(&format!("{host} to answer {expected:?}"), 60, || {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--noproxy", "*", "--max-time", "5"])
            .args(["--write-out", " %{http_code}"])
            .args(["--header", &format!("Host: {host}")])
            .arg(format!("http://{address}/version"));
        let output = curl.output().unwrap().stdout;
        let output = String::from_utf8_lossy(&output);
        let answer = Vec::from_iter(output.split_whitespace()).join(" ");
        (answer == expected).then_some(()).ok_or(answer)
    });
}
