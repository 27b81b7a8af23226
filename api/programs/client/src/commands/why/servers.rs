//! The servers that are down, for `reckon why -A`. They come from the list of members, so only a caller who may read that learns of them.

use protocol::MemberList;
use serde::Serialize;

use crate::output::escape;
use crate::rest::RequestError;

#[derive(Default, Serialize)]
pub(super) struct Servers {
    /// The members that do not answer the leader. Absent unless the list was read.
    #[serde(rename = "serversDown", skip_serializing_if = "Option::is_none")]
    down: Option<Vec<String>>,
    #[serde(rename = "serversError", skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// An answer with the fields of [`Servers`].
#[derive(Serialize)]
pub(super) struct WithServers<'a, T> {
    #[serde(flatten)]
    pub answer: T,
    #[serde(flatten)]
    pub servers: &'a Servers,
}

impl Servers {
    pub fn of(list: Result<MemberList, RequestError>) -> Self {
        match list {
            Ok(list) => {
                let members = list.members.into_iter();
                let down = members.filter(|it| it.answers == Some(false));
                Self {
                    down: Some(down.map(|it| it.name).collect()),
                    error: None,
                }
            }
            Err(error) if error.code() == Some(403) => Self::default(),
            Err(error) => Self {
                down: None,
                error: Some(error.to_string()),
            },
        }
    }

    pub fn text(&self) -> String {
        if let Some(error) = &self.error {
            return format!("Whether a server is down is unknown: {}\n", escape(error));
        }
        match self.down.as_deref() {
            None | Some([]) => String::new(),
            Some(down) => format!(
                "Servers that are down or cut off from the leader: {}. See 'reckon status'.\n",
                escape(&down.join(", "))
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::message;
    use http::StatusCode;
    use serde_json::{Value, json};

    #[test]
    fn servers_that_are_down_are_named_to_those_who_may_list_them() {
        let list = |answers: bool| -> MemberList {
            let invited = json!({"name": "c", "role": "invited"});
            let members =
                json!([{"name": "a", "answers": true}, {"name": "b", "answers": answers}, invited]);
            message(json!({"members": members}))
        };
        let refusal = |code| RequestError::from_status(code, &Value::Null, b"no");
        let unavailable = "server responded (503 Service Unavailable): no";
        #[rustfmt::skip]
        let rows = [
            (Ok(list(true)), json!({"revision": 7, "serversDown": []}), String::new()),
            (Ok(list(false)), json!({"revision": 7, "serversDown": ["b"]}),
             "Servers that are down or cut off from the leader: b. See 'reckon status'.\n".to_owned()),
            (Err(refusal(StatusCode::FORBIDDEN)), json!({"revision": 7}), String::new()),
            (Err(refusal(StatusCode::SERVICE_UNAVAILABLE)), json!({"revision": 7, "serversError": unavailable}),
             format!("Whether a server is down is unknown: {unavailable}\n")),
        ];
        for (list, expected, text) in rows {
            let servers = &Servers::of(list);
            let answer = json!({"revision": 7});
            assert_eq!(json!(WithServers { answer, servers }), expected);
            assert_eq!(servers.text(), text);
        }
    }
}
