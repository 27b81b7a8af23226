//! Kubeconfigs in the forms that kubectl takes, and broken ones. Each is given to both programs, which must agree.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, reckon, run, said_by};

/// `$CLUSTER` and `$USER` come from a row, and the other variables from the cluster's own kubeconfig.
const TEMPLATE: &str = r#"apiVersion: v1
kind: Config
current-context: c
contexts: [{name: c, context: {cluster: c, user: u}}]
clusters: [{name: c, cluster: {$CLUSTER}}]
users:
- name: unrelated
- {name: u, user: {$USER}}
"#;
const CLUSTER: &str = "server: 'https://$ADDRESS', certificate-authority-data: $CA";
const USER: &str = "client-certificate-data: $CERT, client-key-data: $KEY";
/// A plugin that runs `$SCRIPT` in the kubeconfig's folder.
const EXEC: &str = "exec: {apiVersion: client.authentication.k8s.io/v1, interactiveMode: Never, command: sh, args: [-c, '$SCRIPT']}";
const WORKS: &str = "";

/// The fields of the cluster, and a part of the error. `+` stands for the usual ones.
const CLUSTERS: [(&str, &str); 13] = [
    ("+, tls-server-name: '', proxy-url: ''", WORKS),
    ("+, certificate-authority: ''", WORKS),
    ("+, tls-server-name: server-1", WORKS),
    ("+, proxy-url: 'http://me:p%40ss@$HTTP_PROXY'", WORKS),
    ("+, proxy-url: 'socks5://$SOCKS_PROXY'", WORKS),
    (
        "server: 'https://$ADDRESS', certificate-authority: ca.crt",
        WORKS,
    ),
    (
        "server: 'https://$ADDRESS', certificate-authority: ca.crt, certificate-authority-data: ''",
        WORKS,
    ),
    (
        "server: 'https://$ADDRESS', certificate-authority-data: \"$WRAPPED_CA\"",
        WORKS,
    ),
    (
        "server: 'https://$ADDRESS', insecure-skip-tls-verify: true, tls-server-name: wrong",
        WORKS,
    ),
    ("+, tls-server-name: wrong", "not valid for name"),
    ("+, insecure-skip-tls-verify: true", "sets both"),
    (
        "server: 'https://$ADDRESS', certificate-authority-data: $KEY",
        "contains no PEM certificate",
    ),
    ("certificate-authority-data: $CA", "has no server"),
];

/// The same for the user. `!` starts the script of a plugin.
const USERS: [(&str, &str); 15] = [
    ("+, token: '', as: '', client-key: ''", WORKS),
    ("client-certificate: user.crt, client-key: user.key", WORKS),
    ("+, as: bob, as-groups: [dev, 'system:masters']", WORKS),
    ("!cat certificate.json", WORKS),
    ("+, as: nobody", r#"User "nobody" cannot"#),
    // The token is not valid. Without one, the answer would be Forbidden.
    ("!cat token.json", "(Unauthorized)"),
    ("tokenFile: token", "(Unauthorized)"),
    (
        "!cat certificate.json; echo expired >&2; exit 3",
        "sh failed (exit status: 3)\nexpired",
    ),
    ("!cat user.key", "did not print an ExecCredential"),
    (
        "client-certificate-data: $CERT, client-key-data: [$KEY]",
        "at users[1].user.client-key-data",
    ),
    (
        "client-certificate-data: $CERT, client-key-data: '$KEY",
        "not a valid kubeconfig",
    ),
    (
        "client-certificate-data: $CERT, client-key-data: $KEY%",
        "client-key-data in the kubeconfig is not valid base64",
    ),
    (
        "client-certificate-data: $CERT, client-key-data: $ONE_LINE_KEY",
        "missing a private key",
    ),
    (
        "client-certificate-data: $CERT, client-key: $KEY",
        "the file that client-key",
    ),
    (
        "client-certificate-data: $CERT",
        "both a client certificate and a client key",
    ),
];

struct Site<'a> {
    cluster: &'a Cluster,
    folder: &'a Path,
    variables: Vec<(&'static str, String)>,
    /// Parts of the private key, in PEM and in base64 of that.
    secrets: [String; 2],
}

#[test]
#[ignore = "system"]
fn commands_take_the_kubeconfigs_that_kubectl_takes() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers=1"],
    });
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(&cluster, folder.path());
    // Without a server, kubectl would turn to a default address.
    let (missing_server, clusters) = CLUSTERS.split_last().unwrap();
    site.check_reckon(
        site.text(missing_server.0, "+").as_bytes(),
        missing_server.1,
    );
    for (fields, expected) in clusters {
        site.check(site.text(fields, "+").as_bytes(), expected);
    }
    for (fields, expected) in USERS {
        site.check(site.text("+", fields).as_bytes(), expected);
    }
    let plain = site.text("+", "+");
    let marked = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
    site.check(marked.as_bytes(), WORKS);
    let mut utf16 = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
    site.check(&utf16, WORKS);
    utf16.pop();
    site.check(&utf16, "not valid UTF-16");

    // kubectl does not read these files in UTF-16, so only Reckon is checked.
    for name in ["user.key", "user.crt", "token"] {
        let path = folder.path().join(name);
        let text = fs::read_to_string(&path).unwrap().replace('\n', "\r\n");
        let marked = format!("\u{feff}{text}");
        let bytes = marked.encode_utf16().flat_map(u16::to_le_bytes);
        fs::write(path, Vec::from_iter(bytes)).unwrap();
    }
    for (user, expected) in [
        ("client-certificate: user.crt, client-key: user.key", WORKS),
        ("tokenFile: token", "(Unauthorized)"),
    ] {
        site.check_reckon(site.text("+", user).as_bytes(), expected);
    }

    // A refused credential says nothing about the cluster's health.
    fs::write(folder.path().join("config"), site.text("+", "token: abc")).unwrap();
    let said = said_by(&run(
        &mut site.reckon(&["status", "--kubeconfig=config"]),
        "",
    ));
    assert!(
        said.contains("health is unknown") && said.contains("Unauthorized"),
        "{said}"
    );
    assert!(
        !said.contains("No leader") && !said.contains("unreachable"),
        "{said}"
    );

    fs::create_dir(folder.path().join(".kube")).unwrap();
    fs::write(folder.path().join(".kube/config"), plain).unwrap();
    let mut fallback = site.reckon(&["status"]);
    let output = run(fallback.env("KUBECONFIG", ""), "");
    assert!(output.status.success(), "{}", said_by(&output));
    cluster.stop();
}

impl<'a> Site<'a> {
    fn new(cluster: &'a Cluster, folder: &'a Path) -> Self {
        let own: Value =
            encoding::yaml::file::value(&fs::read(cluster.kubeconfig()).unwrap()).unwrap();
        let [ca, cert, key] = [
            "/clusters/0/cluster/certificate-authority-data",
            "/users/0/user/client-certificate-data",
            "/users/0/user/client-key-data",
        ]
        .map(|pointer| own.pointer(pointer).unwrap().as_str().unwrap().to_owned());
        let pem = |data: &str| String::from_utf8(STANDARD.decode(data).unwrap()).unwrap();
        let credential = |status: Value| {
            json!({"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "status": status}).to_string()
        };
        let certificate = json!({"clientCertificateData": pem(&cert), "clientKeyData": pem(&key)});
        for (name, content) in [
            ("ca.crt", pem(&ca)),
            ("user.crt", pem(&cert)),
            ("user.key", pem(&key)),
            ("token", "abc\n".to_owned()),
            ("certificate.json", credential(certificate)),
            ("token.json", credential(json!({"token": "abc"}))),
        ] {
            fs::write(folder.join(name), content).unwrap();
        }
        let address = format!("127.0.0.1:{}", cluster.port);
        Self {
            cluster,
            folder,
            secrets: [pem(&key)[28..44].to_owned(), key[..16].to_owned()],
            variables: vec![
                ("$HTTP_PROXY", proxy(&address, http_handshake)),
                ("$SOCKS_PROXY", proxy(&address, socks_handshake)),
                ("$ADDRESS", address),
                ("$WRAPPED_CA", format!("{}\\n{}\\n", &ca[..64], &ca[64..])),
                (
                    "$ONE_LINE_KEY",
                    STANDARD.encode(pem(&key).replace('\n', " ")),
                ),
                ("$CA", ca),
                ("$CERT", cert),
                ("$KEY", key),
            ],
        }
    }

    fn text(&self, cluster: &str, user: &str) -> String {
        let user = match user.strip_prefix('!') {
            Some(script) => EXEC.replace("$SCRIPT", script),
            None => user.replace('+', USER),
        };
        let mut text = TEMPLATE.replace("$USER", &user);
        text = text.replace("$CLUSTER", &cluster.replace('+', CLUSTER));
        // With a proxy, the server has an address at which nothing listens, so that only the proxy leads to it.
        if cluster.contains("_PROXY") {
            text = text.replace("$ADDRESS", "127.0.0.1:1");
        }
        let variables = self.variables.iter();
        variables.fold(text, |text, (name, value)| text.replace(name, value))
    }

    fn reckon(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(reckon());
        command.current_dir(self.folder).env("HOME", self.folder);
        command
            .env("HTTPS_PROXY", "http://127.0.0.1:1")
            .args(arguments);
        command
    }

    fn check_reckon(&self, kubeconfig: &[u8], expected: &str) {
        fs::write(self.folder.join("config"), kubeconfig).unwrap();
        let output = run(
            &mut self.reckon(&["hold", "--list", "--kubeconfig=config"]),
            "",
        );
        let (said, text) = (said_by(&output), String::from_utf8_lossy(kubeconfig));
        assert_eq!(output.status.success(), expected == WORKS, "{said}\n{text}");
        assert!(said.contains(expected), "{said}\n{text}");
        assert!(
            !self.secrets.iter().any(|secret| said.contains(secret)),
            "{said}"
        );
    }

    fn check(&self, kubeconfig: &[u8], expected: &str) {
        self.check_reckon(kubeconfig, expected);
        let arguments = ["get", "--raw=/reckon/v1/holds", "--kubeconfig=config"];
        let output = run(
            self.cluster
                .kubectl_command(&arguments)
                .current_dir(self.folder),
            "",
        );
        let (said, text) = (said_by(&output), String::from_utf8_lossy(kubeconfig));
        assert_eq!(
            output.status.success(),
            expected == WORKS,
            "kubectl: {said}\n{text}"
        );
    }
}

/// Starts a proxy that connects every client to `server`, and returns its address.
fn proxy(server: &str, handshake: fn(&mut TcpStream)) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, server) = (listener.local_addr().unwrap(), server.to_owned());
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            handshake(&mut client);
            let server = TcpStream::connect(&server).unwrap();
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                thread::spawn(move || {
                    let _ = io::copy(&mut from, &mut to);
                    let _ = to.shutdown(Shutdown::Both);
                });
            }
        }
    });
    address.to_string()
}

fn http_handshake(client: &mut TcpStream) {
    let lines = BufReader::new(&*client).lines().map(Result::unwrap);
    let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
    assert!(head.starts_with("CONNECT 127.0.0.1:1 "), "{head}");
    assert!(head.contains(&STANDARD.encode("me:p@ss")), "{head}");
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
}

/// RFC 1928, without authentication.
fn socks_handshake(client: &mut TcpStream) {
    for (request, response) in [
        (&[5, 1, 0][..], &[5, 0][..]),
        (
            &[5, 1, 0, 1, 127, 0, 0, 1, 0, 1],
            &[5, 0, 0, 1, 0, 0, 0, 0, 0, 0],
        ),
    ] {
        let mut received = vec![0; request.len()];
        client.read_exact(&mut received).unwrap();
        assert_eq!(received, request);
        client.write_all(response).unwrap();
    }
}
