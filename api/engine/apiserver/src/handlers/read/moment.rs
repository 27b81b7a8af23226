//! The moment after `/at/`, in any form that the commands take. A time without an offset is in UTC.

use super::continue_token::ContinueToken;
use crate::registry::read_at::Moment;
use crate::request::RequestContext;
use eventstore::Time;
use protocol::moment::{Parsed, UNIX_SECONDS, parse_in_utc};
use types::error::StatusError;

pub(crate) async fn of_path(call: &RequestContext, text: &str) -> Result<Moment, StatusError> {
    let token = call.query.text("continue");
    let exact = match parse_in_utc(text, call.now_ms()).map_err(StatusError::bad_request)? {
        Parsed::Number(number)
            if UNIX_SECONDS.contains(&number)
                && number > call.replica().view().revision
                && number > super::view(call, None).await?.revision =>
        {
            Time::from_s(number as i64).milli()
        }
        Parsed::Number(number) => number.to_string(),
        Parsed::Rfc3339 => text.trim().to_owned(),
        // `2h` names a later moment with each page.
        _ if call.info.verb == "list" && !token.is_empty() => {
            ContinueToken::read(token)?.rv.to_string()
        }
        Parsed::Now => return super::view(call, None).await.map(Moment::now),
        Parsed::Instant(time) | Parsed::Local(time) => {
            Time::from_ms(time.timestamp_millis()).milli()
        }
    };
    Moment::named(call.replica(), &exact, call.deadline).await
}
