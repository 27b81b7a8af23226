//! Reads one object's history from `/reckon/v1/history`, which neither folds nor masks, and which servers of every release have.

use http::StatusCode;
use protocol::{Change, HistoryPage, Received};

use crate::commands::resource::Target;
use crate::rest::{Client, RequestError};

/// Changes requested at once; some have large diffs.
const PAGE: usize = 100;

/// The newest `limit` changes before a revision, oldest first, and the `--before` that lists older ones.
pub async fn list(
    client: &Client,
    target: &Target,
    limit: usize,
    before: Option<u64>,
) -> Result<(Vec<Received<Change>>, Option<u64>), RequestError> {
    let page = async |size: usize, before: Option<u64>| {
        let mut path = format!("/reckon/v1/history?{}&limit={size}", target.query());
        if let Some(before) = before {
            path.push_str(&format!("&before={before}"));
        }
        client.read(&path).await
    };
    newest(limit, before, page).await
}

/// An object's newest changes, oldest first: of events before a revision, if one is given. And before which revision there may be more.
/// `page` gives so many, newest first, that are before one by their own revisions: an event may have several, as one that marks and removes.
async fn newest(
    most: usize,
    before: Option<u64>,
    mut page: impl AsyncFnMut(usize, Option<u64>) -> Result<HistoryPage<Received<Change>>, RequestError>,
) -> Result<(Vec<Received<Change>>, Option<u64>), RequestError> {
    let revision = |item: &Change| item.event.revision;
    let mut items: Vec<Received<Change>> = Vec::new();
    let mut from = before;
    let older = loop {
        let size = PAGE.min(most - items.len());
        let found = match page(size, from).await {
            // History begins at the horizon, right behind which the last page ended.
            Err(RequestError::Rejected { code, .. })
                if code == StatusCode::GONE && from != before =>
            {
                break None;
            }
            answer => answer?.items,
        };
        let is_last = found.len() < size;
        from = found.last().map(|item| item.change_revision);
        let found = found.into_iter();
        items.extend(found.filter(|item| before.is_none_or(|before| revision(item) < before)));
        if is_last {
            break None;
        }
        if items.len() >= most {
            // That event whole: another of its changes may be among what is older.
            break items.last().map(|oldest| revision(oldest) + 1);
        }
    };
    items.reverse();
    Ok((items, older))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const MOST: usize = 10_000;

    #[test]
    fn changes_are_listed_however_many_pages_they_take() {
        // How many there are, each in an event of its own but for the last two; how many are asked for, and before which revision; which
        // are listed, and before which revision there may be more.
        for (count, most, before, expected, older) in [
            (3, MOST, None, 1..=3, None),
            (200, MOST, None, 1..=200, None),
            (250, MOST, None, 1..=250, None),
            (250, 100, None, 151..=250, Some(152)),
            (250, 120, None, 131..=250, Some(132)),
            (250, 5, Some(101), 96..=100, Some(97)),
            (250, 5, Some(250), 244..=248, Some(245)),
            (250, MOST, Some(250), 1..=248, None),
        ] {
            let change = |number: u64| {
                let event = if number + 1 == count { count } else { number };
                json!({"revision": event, "changeRevision": number})
            };
            let listed = futures::executor::block_on(newest(most, before, async |size, from| {
                let older = 1..from.unwrap_or(count + 1);
                page_of(older.rev().take(size).map(change).collect())
            }));
            let (items, more) = listed.unwrap();
            let numbers: Vec<u64> = items.iter().map(|item| item.change_revision).collect();
            assert_eq!(numbers, expected.collect::<Vec<_>>());
            assert_eq!(more, older, "{count}, {most}, {before:?}");
        }
        let nothing = newest(MOST, None, async |_, _| page_of(Vec::new()));
        let refused = futures::executor::block_on(nothing).unwrap_err();
        assert!(refused.to_string().contains("the horizon"), "{refused}");
    }

    /// As of a server whose history does not begin with the first event.
    fn page_of(items: Vec<Value>) -> Result<HistoryPage<Received<Change>>, RequestError> {
        if !items.is_empty() {
            return Ok(crate::commands::message(json!({ "items": items })));
        }
        Err(RequestError::Rejected {
            code: StatusCode::GONE,
            cause: None,
            reason: "Expired".to_string(),
            message: "whatever happened to it lies before the horizon".to_string(),
        })
    }
}
