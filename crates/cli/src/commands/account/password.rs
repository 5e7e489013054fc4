//! `pbft account reset-password`: sets a password without a login.

use crate::commands::kv::{require_data_access, store_failure};
use pbft_client::command::client_home::ClientOptions;
use pbft_gateway::hash_password;
use pbft_gateway::program::SecretOption;
use pbft_kv::Store;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::read_input;
use pbft_os::command::output::{escape_path, print_text};
use pbft_services::kv::{AuthCommand, Login, ROOT, UserCommand};
use pbft_text::{Limit, decode_text};
use serde_json::json;
use std::path::Path;

const PASSWORD: Limit = Limit { name: "a password", bytes: 4 << 10 };

/// Set an etcd user's password from standard input, after root's password or the gateways' secret was lost.
///
/// Run it with the home of one of the account's gateways. It needs no operator.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account reset-password root --home gateway < password.txt")]
pub struct ResetPassword {
    /// The user.
    user: String,
    #[command(flatten)]
    secret: SecretOption,
    /// Create the secret file if it is missing, because the secret is lost. All of the account's gateways then need the new file.
    #[arg(long)]
    create_secret: bool,
    #[command(flatten)]
    client: ClientOptions,
}

impl ResetPassword {
    pub fn run(self) -> ExitCode {
        let file = self.secret.path(&self.client.home);
        let is_new = !file.exists();
        if is_new && !self.create_secret {
            let message = format!(
                "{} is missing, and the gateways would not accept a password that was set without their secret. Name their file with \
                 --secret-file, or give --create-secret if it is lost",
                file.display()
            );
            return self.client.format.fail(&Failure::configuration(message));
        }
        let done = self.reset().map(|()| (json!({ "ok": true, "user": self.user, "created_secret": is_new }), ExitCode::Yes));
        self.client.format.end(done, |_| {
            print_text(&format!("the user {:?} has a new password, and its logins have ended", self.user));
            if is_new {
                print_text(&format!("created {}: copy it to the account's other gateways", escape_path(&file)));
            }
        })
    }

    fn reset(&self) -> Result<(), Failure> {
        let usage = |problem: String| Failure::new(ExitCode::Usage, "Usage", format!("standard input: {problem}"));
        let text =
            read_input(Path::new("-"), PASSWORD).and_then(|bytes| decode_text(&bytes)).map_err(|error| usage(error.to_string()))?;
        let password = text.trim_end_matches(['\r', '\n']);
        if password.lines().count() != 1 {
            return Err(usage("give the password, on one line".to_owned()));
        }
        self.client.run(|cluster| async move {
            require_data_access(&cluster.client)?;
            let hash = hash_password(&self.secret.path(&self.client.home), password).map_err(Failure::configuration)?;
            let store = Store::new(cluster.client).with_login(Login { user: ROOT.to_owned(), generation: None });
            let changed = store.auth(AuthCommand::User(self.user.clone(), UserCommand::SetPassword(hash.into()))).await;
            changed.map(drop).map_err(|error| store_failure(&store, error))
        })
    }
}
