//! `pbft register`: lists the approved joint writes and changes, which the store keeps for ever (R37).

use super::connection::{StoreOptions, failure};
use super::input::bytes;
use super::printer::Printer;
use super::receipt_file::ReceiptFile;
use super::register_text::{change_json, change_text, entry_json, entry_lines};
use pbft_admin::ceremony::Names;
use pbft_admin::options::home_names;
use pbft_client::command::client_home::Cluster;
use pbft_kv::store_access::{require_data_access, require_store};
use pbft_kv::{Error, Store};
use pbft_message::{Chain, HandOff};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_stderr, print_warning};
use pbft_services::kv::{ApprovedAction, REGISTER_STORE_VERSION, RegisterCursor, RegisterQuery, RegisterScope};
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

impl Register {
    pub fn run(self) -> ExitCode {
        let mut printer = Printer::new(self.options.client.format, "entries");
        let listed = self.list(&mut printer);
        printer.end(listed)
    }

    /// Returns the fields that end the JSON document.
    fn list(&self, printer: &mut Printer) -> Result<Value, Failure> {
        let key = self.key.as_ref().map(|key| bytes("--key", key, self.key_base64)).transpose()?;
        let earlier_changes = self.options.receipt.collect(|receipts| {
            let printer = &mut *printer;
            self.options.client.run(|cluster| async move { self.print(&cluster, receipts, key, printer).await })
        })?;
        match self.entry {
            Some(number) if printer.is_empty() => {
                let message = format!("the register has no entry {number} that this home may read");
                return Err(Failure::new(ExitCode::No, "NoSuchEntry", message));
            }
            None if printer.is_empty() && !printer.is_json() => printer.line("the register has no such entries"),
            _ => {}
        }
        Ok(json!({ "ok": true, "earlier_changes": earlier_changes.iter().map(change_json).collect::<Vec<Value>>() }))
    }

    /// Prints the listing, and returns the changes from before the store had a register, if it includes them.
    async fn print(
        &self,
        cluster: &Cluster,
        receipts: Option<&ReceiptFile>,
        key: Option<Vec<u8>>,
        printer: &mut Printer,
    ) -> Result<Vec<HandOff>, Failure> {
        require_store(&cluster.genesis)?;
        let chain = cluster.current_chain().await?;
        let store = Store::new(cluster.client.clone());
        let names = if printer.is_json() { Names::default() } else { home_names(&self.options.client.home).following(&chain) };
        let is_whole = key.is_none() && self.entry.is_none() && self.from.is_none();
        let mut earlier_changes = Vec::new();
        if is_whole {
            earlier_changes = unregistered_changes(&store, &chain).await.map_err(|error| failure(&store, error))?;
        }
        if !printer.is_json() {
            printer.lines(earlier_changes.iter().map(|hand_off| names.annotate(&change_text(hand_off))).collect());
        }
        if is_whole && !has_register(&chain) {
            print_warning(
                "this store has no register, so only the changes of the cluster are listed. Joint writes and changes of the policy \
                 are recorded once the operators run pbft change version --service-version 7",
            );
            return Ok(earlier_changes);
        }
        let query = self.query(cluster, &chain, key)?;
        let store = receipts.map_or_else(|| store.clone(), |file| file.record(&store));
        print_entries(&store, query, &names, printer).await.map_err(|error| failure(&store, error))?;
        Ok(earlier_changes)
    }

    fn query(&self, cluster: &Cluster, chain: &Chain, key: Option<Vec<u8>>) -> Result<RegisterQuery, Failure> {
        let scope = match key {
            Some(key) => require_data_access(&cluster.client).map(|()| RegisterScope::Key(key.into()))?,
            None if chain.head().is_operator(cluster.client.id()) => {
                print_stderr("pbft: operators may not read joint writes; give a client's home to list those too");
                RegisterScope::Cluster
            }
            None => RegisterScope::All,
        };
        let from = RegisterCursor { number: self.entry.or(self.from).unwrap_or(0), position: 0 };
        Ok(RegisterQuery { scope, from, through: self.entry.unwrap_or(u64::MAX) })
    }
}

fn has_register(chain: &Chain) -> bool {
    chain.head().store_version() >= REGISTER_STORE_VERSION
}

/// The changes from before the store had a register. Only their hand-offs record them.
async fn unregistered_changes(store: &Store, chain: &Chain) -> Result<Vec<HandOff>, Error> {
    let mut hand_offs = chain.hand_offs().to_vec();
    let mut entries = store.register_entries(RegisterQuery::new(RegisterScope::Cluster));
    while has_register(chain)
        && !hand_offs.is_empty()
        && let Some(entry) = entries.next().await?
    {
        if let ApprovedAction::Configuration(record) = entry.action {
            hand_offs.retain(|hand_off| hand_off.change.change != record.change);
        }
    }
    Ok(hand_offs)
}

async fn print_entries(store: &Store, query: RegisterQuery, names: &Names, printer: &mut Printer) -> Result<(), Error> {
    let mut entries = store.register_entries(query);
    while printer.send().await
        && let Some(entry) = entries.next().await?
    {
        if printer.is_json() {
            printer.item(&entry_json(&entry));
        } else {
            printer.lines(entry_lines(&entry, names));
        }
    }
    Ok(())
}
