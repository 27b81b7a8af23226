//! zstd compression of a version against an earlier one, which serves as the dictionary. An empty base gives plain compression.

use crate::history::record::Damage;
use eventstore::{DECODE_LIMIT, Key, LEASES};
use std::cell::RefCell;
use zstd::zstd_safe::{CCtx, DCtx, compress_bound, get_frame_content_size};

const LEVEL: i32 = 3;

thread_local! {
    // Creating a context costs more than compressing a small object.
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// A Secret is never a delta: a base outlives its retention, and encrypted versions have nothing in common.
pub(crate) fn is_allowed(key: &Key) -> bool {
    key.resource != "secrets"
}

/// In an archive, a delta's base may be in an earlier file. A Lease's may have expired, and hidden objects are read from single files.
pub(crate) fn is_allowed_in_archive(key: &Key) -> bool {
    is_allowed(key) && key.resource != LEASES && !key.hidden()
}

/// `None` unless the result decompresses to `content`, because it is about to replace the only other copy.
pub(crate) fn compress(content: &[u8], base: &[u8]) -> Option<Vec<u8>> {
    let mut delta = Vec::with_capacity(compress_bound(content.len()));
    COMPRESSOR
        .with_borrow_mut(|context| context.compress_using_dict(&mut delta, content, base, LEVEL))
        .ok()?;
    delta.shrink_to_fit();
    (decompress(&delta, base).ok()? == content).then_some(delta)
}

pub(crate) fn decompress(delta: &[u8], base: &[u8]) -> Result<Vec<u8>, Damage> {
    let len = get_frame_content_size(delta).ok().flatten();
    let len = len.filter(|len| *len <= DECODE_LIMIT as u64);
    let len = len.ok_or(Damage::Invalid("the compressed data has no valid size"))?;
    let mut content = Vec::with_capacity(len as usize);
    DECOMPRESSOR
        .with_borrow_mut(|context| context.decompress_using_dict(&mut content, delta, base))
        .map_err(|_| Damage::Invalid("the data cannot be decompressed"))?;
    Ok(content)
}
