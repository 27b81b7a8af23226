//! The console over HTTP: a server's files and guard, and `reckon console`. The tests in a browser are in api/programs/web/browser.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use crate::harness::cluster::{Cluster, reckon, run};

struct Proxy(Child);

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The response with its headers must have this status and contain this text.
#[track_caller]
fn expect(url: &str, options: &[&str], code: u16, text: &str) {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--include", "--insecure", "--noproxy", "*"]);
    let output = run(curl.args(options).arg(url), "");
    let response = String::from_utf8_lossy(&output.stdout);
    let status = response.split(' ').nth(1);
    assert_eq!(status, Some(&*code.to_string()), "{url}: {response}");
    assert!(response.contains(text), "{url}: {response}");
}

#[test]
#[ignore = "system"]
fn servers_and_the_command_serve_the_console_and_refuse_other_sites() {
    let cluster = Cluster::one_server();
    let server = format!("https://127.0.0.1:{}", cluster.port);
    let policy = "content-security-policy: default-src 'none'; script-src 'self';";
    // Over HTTP/2, curl 7.88 may drop an answer that comes before the request's body was read.
    let cross_site = [
        "--http1.1",
        "-H",
        "Sec-Fetch-Site: cross-site",
        "--data",
        "{}",
    ];
    expect(&format!("{server}/console"), &[], 200, policy);
    expect(
        &format!("{server}/console/console.js"),
        &[],
        200,
        "/reckon/v1/changes",
    );
    expect(
        &format!("{server}/reckon/v1/restore"),
        &cross_site,
        403,
        "another site",
    );

    let mut command = Command::new(reckon());
    command.args(["console", "--no-browser", "--port", "0", "--kubeconfig"]);
    let child = command
        .arg(cluster.kubeconfig())
        .stdout(Stdio::piped())
        .spawn();
    let mut proxy = Proxy(child.unwrap());
    let mut lines = BufReader::new(proxy.0.stdout.take().unwrap()).lines();
    let line = lines.next().unwrap().unwrap();
    let link = line.strip_prefix("The console is at ").unwrap();
    let (origin, key) = link.split_once("/console/#key=").unwrap();
    let bearer = format!("Authorization: Bearer {key}");
    let table = "Accept: application/json;as=Table;v=v1;g=meta.k8s.io";
    let with = |header| ["-H", bearer.as_str(), "-H", header];
    let namespaces = format!("{origin}/api/v1/namespaces");
    expect(link, &[], 200, policy);
    expect(&namespaces, &with(table), 200, "columnDefinitions");
    expect(
        &format!("{namespaces}/absent"),
        &with(table),
        404,
        "not found",
    );
    expect(&namespaces, &[], 401, "key");
    expect(&namespaces, &with("Host: rebound.example"), 403, "only at");
    expect(
        &namespaces,
        &with("Origin: http://other.example"),
        403,
        "other sites",
    );
    let review = format!("{origin}/apis/authentication.k8s.io/v1/selfsubjectreviews");
    let body = r#"{"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}"#;
    let options = [&with("Impersonate-User: eve")[..], &["--data", body]].concat();
    expect(&review, &options, 201, "system:masters");
}
