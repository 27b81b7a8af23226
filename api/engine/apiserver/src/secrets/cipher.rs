//! AES-256-GCM with a random nonce in front of the ciphertext.

use super::key_tree::SecretKey;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use seams::Entropy;
use zeroize::Zeroizing;

fn aead(key: &SecretKey) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key.0).expect("the key has 256 bits"))
}

/// `bound_to` is authenticated and not stored.
pub(super) fn encrypt(
    key: &SecretKey,
    bound_to: &[u8],
    mut plaintext: Vec<u8>,
    entropy: &dyn Entropy,
) -> Vec<u8> {
    let mut nonce = [0; NONCE_LEN];
    entropy.fill_secret(&mut nonce);
    let unique = Nonce::assume_unique_for_key(nonce);
    let tag = aead(key)
        .seal_in_place_separate_tag(unique, Aad::from(bound_to), &mut plaintext)
        .expect("the plaintext is far below the cipher's limit of 64 GiB");
    [&nonce[..], &plaintext[..], tag.as_ref()].concat()
}

/// None: the key, the binding or the ciphertext is not what was encrypted.
pub(super) fn decrypt(
    key: &SecretKey,
    bound_to: &[u8],
    encrypted: &[u8],
) -> Option<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(encrypted.to_vec());
    Some(Zeroizing::new(
        decrypt_in_place(key, bound_to, &mut bytes)?.to_vec(),
    ))
}

/// The same without a copy. The plaintext is not erased afterwards.
pub(super) fn decrypt_in_place<'a>(
    key: &SecretKey,
    bound_to: &[u8],
    encrypted: &'a mut [u8],
) -> Option<&'a [u8]> {
    let (nonce, ciphertext) = encrypted.split_first_chunk_mut::<NONCE_LEN>()?;
    let nonce = Nonce::assume_unique_for_key(*nonce);
    Some(
        aead(key)
            .open_in_place(nonce, Aad::from(bound_to), ciphertext)
            .ok()?,
    )
}
