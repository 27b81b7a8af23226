//! A valid CertificateSigningRequest.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// For the subject `O=system:masters, CN=ann`.
pub const REQUEST: &str = "\
-----BEGIN CERTIFICATE REQUEST-----
MIGmMFoCAQAwJzEXMBUGA1UECgwOc3lzdGVtOm1hc3RlcnMxDDAKBgNVBAMMA2Fu
bjAqMAUGAytlcAMhAOwPimwOhUXhQ73muR6RveCfIzay3uCUX1bCG+vyLy0eoAAw
BQYDK2VwA0EA/3WmSNc9j+UpDCUCDWSVGd8+eYEocvE9HpbhkW/9YTrzJCYrh2m6
1zH8cqaXcyKfAx4pzTj/7FPOtWJ9zpHzAA==
-----END CERTIFICATE REQUEST-----
";

/// The fields of a valid request to this signer.
pub fn fields(signer: &str) -> String {
    format!(
        "{{spec: {{request: '{}', signerName: {signer}, usages: [client auth]}}}}",
        BASE64_STANDARD.encode(REQUEST)
    )
}
