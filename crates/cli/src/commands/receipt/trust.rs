//! Decides whose signatures on a receipt or backup count, from the genesis and from the hand-offs that a home knows.

use pbft_client::command::client_home::{find_genesis, local_chain};
use pbft_message::{Chain, Epoch, InvalidReceipt, Receipt, Verified};
use pbft_os::command::failure::Failure;
use pbft_os::parent_directory;
use pbft_services::kv::is_store;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(clap::Args)]
pub struct TrustOptions {
    /// The genesis of the cluster, if it is not the one in --home.
    #[arg(long, value_name = "FILE", required_unless_present = "home")]
    genesis: Option<PathBuf>,
    /// Refuse a receipt that was signed before this epoch. By default, the epochs are refused in which the home knows more than f
    /// replicas' keys to be retired, because those keys could forge a receipt.
    #[arg(long, value_name = "N")]
    min_epoch: Option<u64>,
}

/// A verifier's knowledge of the cluster.
pub struct Trust {
    known: Chain,
    min_epoch: Option<Epoch>,
}

impl TrustOptions {
    pub fn read(&self, home: Option<&Path>) -> Result<Trust, Failure> {
        Trust::read(self.genesis.as_deref(), home, self.min_epoch)
    }
}

impl Trust {
    /// Reads the genesis, and the hand-offs in `home` and beside the genesis. The home of another cluster adds nothing.
    pub fn read(genesis: Option<&Path>, home: Option<&Path>, min_epoch: Option<u64>) -> Result<Self, Failure> {
        let mut known = Chain::new(Arc::new(find_genesis(genesis, home)?));
        for directory in home.into_iter().chain(genesis.map(parent_directory)) {
            if find_genesis(None, Some(directory)).is_ok_and(|genesis| genesis.cluster_id() == known.cluster_id()) {
                let extended = known.extend(local_chain(directory)?.hand_offs());
                known = extended.map_err(|error| Failure::configuration(format!("{}: {error}", directory.display())))?;
            }
        }
        Ok(Self { known, min_epoch: min_epoch.map(Epoch) })
    }

    pub const fn known(&self) -> &Chain {
        &self.known
    }

    fn min_epoch(&self) -> Epoch {
        self.min_epoch.unwrap_or_else(|| self.known.oldest_trusted_epoch())
    }

    /// Whether the cluster's service is the key-value store.
    pub fn is_store(&self) -> bool {
        is_store(self.known.head().genesis())
    }

    /// Verifies the receipts of a file, or says why one is invalid.
    pub fn verify_all(&self, receipts: Vec<Receipt>) -> Result<Vec<Verified<Receipt>>, String> {
        let count = receipts.len();
        let verify = |(number, receipt): (usize, Receipt)| match self.verify(receipt) {
            Err(reason) if count > 1 => Err(format!("receipt {number} of {count}: {reason}")),
            result => result,
        };
        (1..).zip(receipts).map(verify).collect()
    }

    fn verify(&self, receipt: Receipt) -> Result<Verified<Receipt>, String> {
        let min_epoch = self.min_epoch();
        let receipt = receipt.verify(self.known.head().genesis().clone(), min_epoch).map_err(|error| match error {
            InvalidReceipt::OldEpoch { epoch, .. } if self.min_epoch.is_none() => format!(
                "{error}, because keys that are now retired could have forged it. Get a new receipt, or give --min-epoch {} if you \
                 have had this one since before they were retired",
                epoch.0
            ),
            error => error.to_string(),
        })?;
        // Retired keys could also forge hand-offs that lead to a later epoch of their own.
        self.known.extend(&receipt.hand_offs).map_err(|error| error.to_string())?;
        Ok(receipt)
    }
}
