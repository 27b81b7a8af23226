//! One server for both webhooks. It refuses the first batch of audit events, and lets the user `guest` list the ConfigMaps of `shop`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

pub struct Webhooks {
    port: u16,
    pub batches: Arc<Mutex<Vec<Value>>>,
}

impl Webhooks {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let batches = Arc::new(Mutex::new(Vec::new()));
        let received = batches.clone();
        std::thread::spawn(move || {
            let mut has_refused = false;
            for mut stream in listener.incoming().map(Result::unwrap) {
                let Some(request) = read_json(&stream) else {
                    continue;
                };
                let (code, body) = if request["kind"] == "SubjectAccessReview" {
                    (200, review(request).to_string())
                } else if std::mem::replace(&mut has_refused, true) {
                    received.lock().unwrap().push(request);
                    (200, String::new())
                } else {
                    (503, String::new())
                };
                let length = body.len();
                let answer = format!(
                    "HTTP/1.1 {code} -\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
                );
                // The server may have stopped.
                drop(stream.write_all(answer.as_bytes()));
            }
        });
        Self { port, batches }
    }

    pub fn kubeconfig(&self) -> String {
        let cluster = json!({"server": format!("http://127.0.0.1:{}/", self.port)});
        let contexts = json!([{"name": "a", "context": {"cluster": "a"}}]);
        json!({"current-context": "a", "contexts": contexts, "clusters": [{"name": "a", "cluster": cluster}]}).to_string()
    }
}

fn review(mut review: Value) -> Value {
    let asked = &review["spec"]["resourceAttributes"];
    let asked = [
        &review["spec"]["user"],
        &asked["verb"],
        &asked["resource"],
        &asked["namespace"],
    ];
    let is_allowed = asked == ["guest", "list", "configmaps", "shop"];
    review["status"] = json!({"allowed": is_allowed});
    review
}

fn read_json(stream: &TcpStream) -> Option<Value> {
    let mut reader = BufReader::new(stream);
    let head = reader.by_ref().lines().map_while(Result::ok);
    let head = Vec::from_iter(head.take_while(|line| !line.is_empty()));
    let length = head
        .iter()
        .find_map(|it| it.strip_prefix("content-length: "));
    let mut body = vec![0; length?.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    serde_json::from_slice(&body).ok()
}
