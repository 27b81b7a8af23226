//! Base64 engines that use the processor's vector instructions, for long values such as a Secret's.

use base64::engine::{GeneralPurposeConfig, Simd};
use std::sync::LazyLock;

pub static STANDARD: LazyLock<Simd> = LazyLock::new(|| Simd::standard(GeneralPurposeConfig::new()));

/// Accepts stray bits in the last symbol, as Go does.
pub static LENIENT: LazyLock<Simd> = LazyLock::new(|| {
    Simd::standard(GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true))
});
