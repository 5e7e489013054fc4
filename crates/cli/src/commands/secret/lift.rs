//! `pbft secret lift`: lets a home's owner accept that the operators have removed or changed a seal.

use crate::commands::kv::{interval_json, require_store, store_failure};
use crate::commands::range_argument::RangeArgument;
use pbft_client::command::client_home::{ClientOptions, Cluster};
use pbft_kv::Store;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::print_text;
use pbft_services::kv::{Interval, KeySet};
use serde_json::{Value, json};

/// Accept that the operators have unsealed a range, or given it a secret that is or was in use elsewhere.
///
/// A home remembers the seals that it has seen, and sends no value to a range whose seal has changed in such a way. After this
/// command, it follows the policy again: in an unsealed range, it writes plain values. A running gateway needs no restart.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft secret lift deals/ --home alpha/client")]
pub struct Lift {
    #[command(flatten)]
    range: RangeArgument,
    #[command(flatten)]
    client: ClientOptions,
}

impl Lift {
    pub fn run(self) -> ExitCode {
        let lifted = match self.range.keys().and_then(|keys| self.client.run(|cluster| Self::lift(cluster, &keys))) {
            Ok(lifted) => lifted,
            Err(failure) => return self.client.format.fail(&failure),
        };
        let output = json!({ "ok": true, "lifted": lifted.intervals().iter().map(interval_json).collect::<Vec<Value>>() });
        self.client.format.end(Ok((output, ExitCode::Yes)), |_| {
            for keys in lifted.intervals() {
                print_text(&format!("This home now follows the policy for {keys}."));
            }
        })
    }

    async fn lift(cluster: Cluster, keys: &Interval) -> Result<KeySet, Failure> {
        require_store(&cluster.genesis)?;
        let store = Store::new(cluster.client);
        let lifted = store.lift_seal(keys).await.map_err(|error| store_failure(&store, error))?;
        if lifted.intervals().is_empty() {
            let message = format!(
                "this home already follows the policy for {keys}. Only the operators remove a seal, with pbft account unseal"
            );
            return Err(Failure::new(ExitCode::No, "NothingToLift", message));
        }
        Ok(lifted)
    }
}
