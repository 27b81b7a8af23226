//! Every tool that `reckon mcp` lists.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use serde_json::{Value, json};
use types::json::{items, text};

use super::{Scene, User};

pub(super) fn check(scene: &Scene, user: User) {
    let mut command = scene.command(user, "mcp");
    let mut server = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = server.stdin.take().unwrap();
    let mut answers = BufReader::new(server.stdout.take().unwrap()).lines();

    let mut id = 0;
    let mut ask = |method: &str, params: Value| {
        id += 1;
        let request = json!({"jsonrpc": "2.0", "id": id, "method": method, "params": params});
        writeln!(input, "{}", scene.expand(&request.to_string())).unwrap();
        let mut answer: Value = serde_json::from_str(&answers.next().unwrap().unwrap()).unwrap();
        if method == "initialize" {
            let ready = json!({"jsonrpc": "2.0", "method": "notifications/initialized"});
            writeln!(input, "{ready}").unwrap();
        }
        assert!(answer["error"].is_null(), "{request}: {answer}");
        answer["result"].take()
    };
    let client = json!({"name": "test", "version": "1"});
    ask(
        "initialize",
        json!({"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client}),
    );

    let listed = ask("tools/list", json!({}));
    assert!(!items(&listed["tools"]).is_empty(), "{listed}");
    for tool in items(&listed["tools"]).iter().map(|it| text(&it["name"])) {
        for mut arguments in calls(tool) {
            arguments["namespace"] = "shop".into();
            let answer = ask("tools/call", json!({"name": tool, "arguments": arguments}));
            let said = text(&answer["content"][0]["text"]);
            user.assert_no_leak(&format!("the tool {tool} with {arguments}"), said);

            // Simulated nodes have no logs.
            let must_succeed = user == User::Administrator && tool != "logs";
            assert!(
                !must_succeed || answer["isError"] != true,
                "{tool} {arguments}: {said}"
            );
            if tool == "get" && arguments["object"] == "configmap/app" {
                let value = if user.sees_removed_values() {
                    "vanished-data-1"
                } else {
                    "***"
                };
                assert!(
                    said.contains("kind: ConfigMap") && said.contains(value),
                    "{user:?}: {said}"
                );
            }
        }
    }

    drop(input);
    assert!(server.wait().unwrap().success());
}

fn calls(tool: &str) -> Vec<Value> {
    let of_each = |moment: &str| {
        let objects = ["secret/app", "configmap/app", "widget/app"];
        Vec::from(objects.map(|object| json!({"object": object, moment: "FIRST"})))
    };
    match tool {
        "get" => [
            of_each("at"),
            vec![json!({"object": "widgets", "at": "FIRST"})],
        ]
        .concat(),
        "blame" => of_each("at"),
        "diff" => of_each("from"),
        "history" => vec![json!({}), json!({"object": "secret/app"})],
        "why" => vec![json!({"object": "deployment/app"})],
        "logs" => vec![json!({"pod": "app", "at": "FIRST"})],
        "plan" => vec![json!({"delete": "statefulset/app", "at": "FIRST"})],
        "undo_dry_run" => vec![json!({"since": "FIRST"})],
        other => panic!("add calls that would make the tool {other} show a masked value"),
    }
}
