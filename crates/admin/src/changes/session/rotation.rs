//! Gives a client a new transport key, and recognises a rotation that has taken effect despite an error (R8).

use super::context::Session;
use super::submit::MadeBy;
use crate::ceremony::rotation::is_next_key;
use crate::changes::error::{ClusterError, Error};
use pbft_client::ClientErrorKind;
use pbft_message::{ClientEntry, MembershipError, MembershipOperation};

/// An attempt to rotate a client's transport key. [`Self::settle`] gives its result.
///
/// An operator that rotates its own key is disconnected and may miss the reply. Only a connection with the new key then shows
/// whether the rotation has taken effect.
#[derive(Debug)]
#[must_use]
pub struct Rotation<E = ClusterError> {
    result: Result<MadeBy, E>,
    /// Replaces an error if the new key connects.
    presumed: Option<MadeBy>,
}

impl<E> Rotation<E> {
    /// Converts the error, for example while the session can still explain it.
    pub fn map_err<F>(self, convert: impl FnOnce(E) -> F) -> Rotation<F> {
        Rotation { result: self.result.map_err(convert), presumed: self.presumed }
    }

    /// Returns the attempt that rotated the key. In case of doubt, `next_key_connects` is asked whether a quorum accepts the next
    /// transport key of the session's home.
    pub fn settle(self, next_key_connects: impl FnOnce() -> bool) -> Result<MadeBy, E> {
        match self.presumed {
            Some(made_by) if next_key_connects() => Ok(made_by),
            _ => self.result,
        }
    }
}

impl Session {
    /// Gives a client a new transport key.
    pub async fn rotate_client(&self, entry: &ClientEntry) -> Rotation {
        let result = self.submit_rotation(entry).await;
        let presumed = match &result {
            Err(error) if is_next_key(&self.home, entry.transport_key) => presumed_maker(error, self.client.is_locked_out()),
            _ => None,
        };
        Rotation { result, presumed }
    }

    async fn submit_rotation(&self, entry: &ClientEntry) -> Result<MadeBy, ClusterError> {
        match self.manage(&MembershipOperation::Rotate { client: entry.clone() }).await {
            Err(error @ ClusterError::Change(Error::Membership(MembershipError::KeyInUse(_)))) => {
                let key = self.look_up(entry.signing_key).await.and_then(|known| known.status.transport_key());
                if key == Some(entry.transport_key) { Ok(MadeBy::EarlierAttempt) } else { Err(error) }
            }
            rotated => rotated.map(|_| MadeBy::ThisAttempt),
        }
    }
}

/// The attempt that would explain `error` by having replaced the session's own key.
fn presumed_maker(error: &ClusterError, is_locked_out: bool) -> Option<MadeBy> {
    let ClusterError::Client(error) = error else { return None };
    match error.kind(is_locked_out) {
        ClientErrorKind::Unconfirmed => Some(MadeBy::ThisAttempt),
        ClientErrorKind::LockedOut => Some(MadeBy::EarlierAttempt),
        ClientErrorKind::Configuration | ClientErrorKind::Io | ClientErrorKind::Refused => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_client::ClientError;
    use pbft_message::Timestamp;

    fn failed(error: ClientError, is_locked_out: bool) -> Rotation<String> {
        let error = ClusterError::Client(error);
        let presumed = presumed_maker(&error, is_locked_out);
        Rotation { result: Err(error), presumed }.map_err(|error| error.to_string())
    }

    #[test]
    fn r08_an_operator_s_own_rotation_has_taken_effect_if_the_new_key_connects() {
        let unanswered = || ClientError::OutcomeUnknown { timestamp: Timestamp(7) };
        assert_eq!(failed(unanswered(), true).settle(|| true), Ok(MadeBy::ThisAttempt));
        assert_eq!(failed(unanswered(), true).settle(|| false), Err(unanswered().to_string()));

        let unsent = ClientError::NoQuorum { timestamp: None, connected: 0, quorum: 3, refused: 4 };
        assert_eq!(failed(unsent, true).settle(|| true), Ok(MadeBy::EarlierAttempt));

        let refused = failed(ClientError::NoTimestampLeft, false).settle(|| panic!("a refusal leaves no doubt"));
        assert_eq!(refused, Err(ClientError::NoTimestampLeft.to_string()));
    }
}
