//! Chooses the keys with which a replica starts: its present ones, or those that a rotation has brought in (R22).

use super::join::{Admission, Search, find_admission};
use crate::error::RunError;
use crate::setup::home::Home;
use crate::setup::membership::was_admitted;
use pbft_crypto::SecretKey;
use pbft_message::Chain;
use pbft_storage::Identity;

/// The result of [`admit`].
pub struct Admitted {
    /// The home's next keys, if a change has admitted them. The replica must then switch to them before it runs.
    pub next_keys: Option<[SecretKey; 2]>,
    /// A chain that admits the keys to run with.
    pub chain: Chain,
    /// The identity of the data directory.
    pub identity: Identity,
}

/// Finds the keys to run with, without changing the home.
///
/// If the home's files do not show that its keys are admitted, it makes the `search` among the other replicas. With `None`, it asks
/// nobody and presumes that they are. A check needs that for a running replica, which a second connection with its keys would disturb.
pub async fn admit(home: &Home, search: Option<Search>) -> Result<Admitted, RunError> {
    let chain = home.chain_in_file()?;
    let next_keys = home.next_keys()?;
    if home.is_founder() && next_keys.is_none() {
        return Ok(Admitted { next_keys: None, chain, identity: home.identity() });
    }
    let (chain, owner) = home.read_membership(chain);
    if let Some(keys) = next_keys
        && let Some(chain) = find_rotation(home, &chain, &keys, search.is_some()).await?
    {
        let identity = home.with_keys(keys.clone()).identity_in(&chain, owner);
        return Ok(Admitted { next_keys: Some(keys), chain, identity });
    }
    let admission = match search {
        Some(search) => find_admission(home, chain, [&home.signing_key, &home.transport_key], search).await?,
        None => Admission::Admitted(chain),
    };
    match admission {
        Admission::Admitted(chain) => Ok(Admitted { next_keys: None, identity: home.identity_in(&chain, owner), chain }),
        Admission::Unknown(cause) => Err(home.not_a_member(cause).into()),
        Admission::Unanswered(cause) => Err(RunError::Unanswered(cause)),
    }
}

/// A chain that admits the next `keys`, if the rotation has taken effect.
async fn find_rotation(home: &Home, chain: &Chain, keys: &[SecretKey; 2], may_ask: bool) -> Result<Option<Chain>, RunError> {
    let [signing_key, transport_key] = keys;
    if !may_ask {
        return Ok(was_admitted(chain, signing_key.public()).then(|| chain.clone()));
    }
    // The rotation may have taken effect while the replica was down. The others then refuse its old keys.
    let admission = find_admission(home, chain.clone(), [signing_key, transport_key], Search::Probe).await?;
    Ok(if let Admission::Admitted(chain) = admission { Some(chain) } else { None })
}
