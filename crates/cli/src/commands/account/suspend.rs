//! `pbft account suspend`: shuts out a stolen client key without the other organisations (R28).

use crate::session::with_session;
use pbft_admin::ceremony::Names;
use pbft_client::command::client_home::ClientOptions;
use pbft_crypto::PublicKey;
use pbft_message::ClientId;
use pbft_os::ExitCode;
use pbft_os::command::output::print_text;
use serde_json::json;
use std::path::PathBuf;

/// Shut out one of your account's clients at once, because its key was stolen. It needs no approvals.
///
/// Its pending joint writes and its approvals end. That client itself can sign for this, and so can any client of its account that is bound to no user. The operators can later revoke
/// the client for good, or readmit it with `pbft account grant --key`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft account suspend SIGNING-KEY --home alpha/client\
        \n  pbft account suspend SIGNING-KEY --signed-by alpha/client --home alpha/operator")]
pub struct Suspend {
    /// The client's signing key, as `pbft account show` lists it.
    #[arg(value_name = "SIGNING-KEY")]
    key: PublicKey,
    /// Sign with the client in this home, and send through the operator in --home. A thief cannot block that.
    #[arg(long, value_name = "HOME")]
    signed_by: Option<PathBuf>,
    #[command(flatten)]
    client: ClientOptions,
}

impl Suspend {
    pub fn run(self) -> ExitCode {
        let key = self.key;
        let signed_by = self.signed_by.as_ref().unwrap_or(&self.client.home);
        let done = with_session(&self.client, Names::default(), async |session| session.suspend(ClientId(key), signed_by).await);
        self.client.format.end(done.map(|()| (json!({ "ok": true, "client": key }), ExitCode::Yes)), |_| {
            print_text(&format!("Client {key} is shut out. Next, revoke it with pbft account revoke ACCOUNT --key {key} --post."));
        })
    }
}
