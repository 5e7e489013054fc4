//! Asks the cluster whether the keys for which a secret is to be encrypted belong to an authorised client.

use pbft_client::command::client_home::Cluster;
use pbft_message::{ClientEntry, ClientQuestion, ClientStatus};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_services::kv::Command;
use tokio::time::timeout;

/// Fails unless the cluster authorises exactly these keys as a client's.
pub async fn check(cluster: Cluster, keys: ClientEntry) -> Result<(), Failure> {
    let client = keys.signing_key;
    let (code, problem) = match current_status(&cluster, &keys).await? {
        Some(ClientStatus::Client { transport_key, .. }) if transport_key == keys.transport_key => return Ok(()),
        Some(ClientStatus::Client { .. }) => {
            ("ReplacedKey", "has another transport key in the cluster: ask its owner for the output of pbft key show")
        }
        Some(ClientStatus::Revoked) => ("Revoked", "is suspended or revoked: ask its owner for the keys of another client"),
        Some(ClientStatus::Operator { .. }) => ("IsOperator", "is an operator, which reads no values: ask for a client's keys"),
        None => ("UnknownClient", "is unknown to the cluster: have the operators add it first, or give --unchecked"),
    };
    Err(Failure::new(ExitCode::Refused, code, format!("nothing was shared, because the recipient {client} {problem}")))
}

async fn current_status(cluster: &Cluster, keys: &ClientEntry) -> Result<Option<ClientStatus>, Failure> {
    // Any request is ordered after every revocation that is complete.
    let ordered = cluster.client.request(vec![Command::Status.encode()]).await.map_err(|error| cluster.failure(&error))?;
    let question = ClientQuestion { client: keys.signing_key, after: ordered.sequence };
    let agreed = timeout(cluster.timeout, cluster.client.client_status(question)).await;
    agreed.ok().flatten().ok_or_else(|| {
        let message = "nothing was shared, because too few replicas said whether the recipient is authorised. Repeat the command; \
                       replicas that lack store version 6 do not answer, and must be upgraded first";
        Failure::new(ExitCode::Unknown, "NoAgreement", message)
    })
}
