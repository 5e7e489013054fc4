//! Clients' names: parsing, setting and looking them up.

use super::operator::check_operator;
use crate::id_prefix::ClientArgument;
use pbft_command::client_home::ClientOptions;
use pbft_command::failure::Failure;
use pbft_diagnosis::submit_change::submit_action;
use pbft_message::{ChangeError, ClientId, ClusterAction, ClusterOperation, codec};
use std::str::FromStr;

/// A client on the command line.
#[derive(Clone)]
pub enum Selector {
    Key(ClientArgument),
    Name(String),
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.parse().map(Self::Key).or_else(|error| parse_name(text).map(Self::Name).map_err(|_| error))
    }
}

/// Accepts a valid name that cannot be mistaken for the start of a key.
pub fn parse_name(text: &str) -> Result<String, String> {
    if text.trim_start_matches("0x").chars().all(|char| char.is_ascii_hexdigit()) {
        return Err("a name needs a character that is not a hexadecimal digit, so that it cannot be taken for a key".to_owned());
    }
    if ClusterAction::is_valid_name(text) { Ok(text.to_owned()) } else { Err(ChangeError::BadName.to_string()) }
}

pub fn set_name(options: &ClientOptions, client: ClientId, name: &str) -> Result<(), Failure> {
    options.run(|cluster| async move {
        check_operator(&cluster).await?;
        cluster.current_chain().await?;
        submit_action(&cluster.client, ClusterAction::NameClient { client, name: name.to_owned() }, cluster.timeout).await
    })
}

/// The names of up to a hundred clients. The list is empty if no client has one.
pub fn look_up_names(options: &ClientOptions, clients: Vec<ClientId>) -> Result<Vec<Option<String>>, Failure> {
    options.run(|cluster| async move {
        let accepted = cluster.client.request(vec![ClusterOperation::Names(clients).encode()]).await;
        let accepted = accepted.map_err(|error| cluster.failure(&error))?;
        Ok(accepted.results.first().and_then(|result| codec::decode(result).ok()).unwrap_or_default())
    })
}
