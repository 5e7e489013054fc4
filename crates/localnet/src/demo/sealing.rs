//! The end of act 7: alpha and beta share a value that no replica can read.

use pbft_kv::{Error, SealError, Secret, Store};
use pbft_services::kv::{Interval, PolicyEdit, SealedRange};

/// Both accounts may read and write this prefix.
pub const PREFIX: &str = "deals/";
const KEY: &str = "deals/price";
const VALUE: &[u8] = b"17 euros a tonne";

pub fn edit(secret: &Secret) -> PolicyEdit {
    PolicyEdit::Seal(SealedRange { keys: Interval::prefix(PREFIX), secret: secret.id(), contact: "alpha".to_owned() })
}

pub async fn sealed_value(alpha: &Store, beta: &Store, secret: Secret) -> Result<Result<String, String>, Error> {
    alpha.add_secret(secret.clone());
    alpha.put(KEY, VALUE).await?;
    let stored = alpha.as_stored().get(KEY).await?.map(|entry| entry.value).unwrap_or_default();
    if stored.is_empty() || stored.windows(VALUE.len()).any(|part| part == VALUE) {
        return Ok(Err("the replicas hold no ciphertext of the sealed value".to_owned()));
    }
    let without_secret = beta.get(KEY).await;
    beta.add_secret(secret);
    Ok(match (without_secret, beta.get(KEY).await?) {
        (Err(Error::Seal(SealError::NoSecret { .. })), Some(entry)) if *entry.value == *VALUE => {
            Ok("alpha wrote to a sealed range: the replicas hold only ciphertext, and beta read it once it had the secret"
                .to_owned())
        }
        (Err(Error::Seal(SealError::NoSecret { .. })), _) => Err("beta did not read alpha's value with the secret".to_owned()),
        (Err(error), _) => Err(format!("beta's read without the secret failed for another reason: {error}")),
        (Ok(_), _) => Err("beta's read without the secret succeeded".to_owned()),
    })
}
