//! A fast hash of names that is the same on every machine. It does not resist deliberate collisions.

/// FNV-1a over the parts, each followed by a NUL.
pub fn name_hash(parts: &[&str]) -> u64 {
    let bytes = parts.iter().flat_map(|part| part.bytes().chain([0]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
