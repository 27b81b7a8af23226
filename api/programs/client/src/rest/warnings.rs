//! Prints a mirror's warnings about its gaps, each once. The commands report all other warnings in their results.

use crate::output;
use http::{HeaderMap, header};
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

const MAX_REMEMBERED: usize = 100;

static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

pub(super) fn print(headers: &HeaderMap) {
    let texts = headers
        .get_all(header::WARNING)
        .iter()
        .filter_map(|value| value.to_str().ok()?.split('"').nth(1));
    for text in texts.filter(|text| text.starts_with("the mirror ")) {
        let mut printed = PRINTED.lock().unwrap_or_else(PoisonError::into_inner);
        if printed.len() == MAX_REMEMBERED {
            printed.clear();
        }
        if printed.insert(text.to_owned()) {
            output::eprint_line(&format!("warning: {}", output::escape(text)));
        }
    }
}
