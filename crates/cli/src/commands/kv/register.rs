//! `pbft register`: lists the approved joint writes and changes, which the store keeps for ever (R37).

use super::connection::{StoreOptions, failure};
use super::input::bytes;
use super::register_text::{change_json, change_text, entry_json, entry_lines};
use pbft_ceremony::Names;
use pbft_command::client_home::Cluster;
use pbft_command::failure::Failure;
use pbft_command::output::{print_stderr, print_text, print_warning};
use pbft_command::store_access::{require_data_access, require_store};
use pbft_kv::Store;
use pbft_message::{Chain, HandOff};
use pbft_options::home_names;
use pbft_process::ExitCode;
use pbft_services::kv::{ApprovedAction, REGISTER_STORE_VERSION, RegisterCursor, RegisterEntry, RegisterQuery, RegisterScope};
use serde_json::{Value, json};

/// List who approved what: each joint write, and each change of the policy or the members, oldest first.
///
/// The store keeps these entries for ever. A joint write is listed with the keys that this client may read, and an operator sees
/// none. With --entry and --receipt, anyone who has the genesis can check one entry. The exit code is 1 if that entry is not listed.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft register --home alpha/client\
        \n  pbft register --key shared/log/1 --home alpha/client\
        \n  pbft register --entry 7 --receipt entry-7.receipt --home alpha/client")]
pub struct Register {
    /// List only the entry with this number.
    #[arg(long, value_name = "NUMBER", conflicts_with = "from")]
    entry: Option<u64>,
    /// Start at the entry with this number.
    #[arg(long, value_name = "NUMBER")]
    from: Option<u64>,
    /// List only the joint writes that changed this key.
    #[arg(long)]
    key: Option<String>,
    /// Decode the key from base64.
    #[arg(long, requires = "key")]
    key_base64: bool,
    #[command(flatten)]
    options: StoreOptions,
}

struct Listing {
    /// The changes from before the store had a register. Only their hand-offs record them.
    earlier_changes: Vec<HandOff>,
    entries: Vec<RegisterEntry>,
    chain: Chain,
}

impl Register {
    pub fn run(self) -> ExitCode {
        let format = self.options.client.format;
        let listing = match self.fetch() {
            Ok(listing) => listing,
            Err(failure) => return format.fail(&failure),
        };
        let output = json!({
            "ok": true,
            "earlier_changes": listing.earlier_changes.iter().map(change_json).collect::<Vec<Value>>(),
            "entries": listing.entries.iter().map(entry_json).collect::<Vec<Value>>(),
        });
        format.end(Ok((output, ExitCode::Yes)), |_| listing.print(&home_names(&self.options.client.home)))
    }

    fn fetch(&self) -> Result<Listing, Failure> {
        let key = self.key.as_ref().map(|key| bytes("--key", key, self.key_base64)).transpose()?;
        let listing = self.options.receipt.collect(|receipts| {
            self.options.client.run(|cluster| async move {
                let store = Store::new(cluster.client.clone());
                let store = receipts.map_or_else(|| store.clone(), |file| file.record(&store));
                self.read(&cluster, &store, key).await
            })
        })?;
        match self.entry {
            Some(number) if listing.entries.is_empty() => {
                let message = format!("the register has no entry {number} that this home may read");
                Err(Failure::new(ExitCode::No, "NoSuchEntry", message))
            }
            _ => Ok(listing),
        }
    }

    async fn read(&self, cluster: &Cluster, store: &Store, key: Option<Vec<u8>>) -> Result<Listing, Failure> {
        require_store(&cluster.genesis)?;
        let chain = cluster.current_chain().await?;
        let is_whole = key.is_none() && self.entry.is_none() && self.from.is_none();
        if is_whole && chain.head().service_version() < REGISTER_STORE_VERSION {
            print_warning(
                "this store has no register, so only the changes of the cluster are listed. Joint writes and changes of the policy \
                 are recorded once the operators run pbft change version --service-version 6",
            );
            return Ok(Listing { earlier_changes: chain.hand_offs().to_vec(), entries: Vec::new(), chain });
        }
        let scope = match key {
            Some(key) => require_data_access(&cluster.client).map(|()| RegisterScope::Key(key.into()))?,
            None if chain.head().is_operator(cluster.client.id()) => {
                print_stderr("pbft: operators may not read joint writes; give a client's home to list those too");
                RegisterScope::Cluster
            }
            None => RegisterScope::All,
        };
        let from = RegisterCursor { number: self.entry.or(self.from).unwrap_or(0), position: 0 };
        let query = RegisterQuery { scope, from, through: self.entry.unwrap_or(u64::MAX) };
        let entries = store.register(query).await.map_err(|error| failure(store, error))?;
        let is_registered = |hand_off: &HandOff| {
            let change = &hand_off.change.change;
            entries.iter().any(|entry| matches!(&entry.action, ApprovedAction::Configuration(record) if record.change == *change))
        };
        let earlier_changes = chain.hand_offs().iter().filter(|hand_off| is_whole && !is_registered(hand_off)).cloned().collect();
        Ok(Listing { earlier_changes, entries, chain })
    }
}

impl Listing {
    fn print(&self, names: &Names) {
        if self.earlier_changes.is_empty() && self.entries.is_empty() {
            return print_text("the register has no such entries");
        }
        let names = names.following(&self.chain);
        for hand_off in &self.earlier_changes {
            print_text(&names.annotate(&change_text(hand_off)));
        }
        for entry in &self.entries {
            entry_lines(entry, &names).iter().for_each(|line| print_text(line));
        }
    }
}
