//! `pbft account list` and `show`: print the policy.

use crate::commands::kv::{guard_json, interval_json, require_store, sealed_range_json, store_failure};
use crate::session::with_session;
use pbft_admin::ceremony::Names;
use pbft_admin::changes::{guard_text, sealed_text};
use pbft_client::command::client_home::ClientOptions;
use pbft_kv::Store;
use pbft_message::ClientId;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{print_table, print_text};
use pbft_services::kv::{Account, AccountUsage, DEFAULT_ACCOUNT, Guard, KeySet, Policy, PolicyReport, Right};
use pbft_text::size;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Show an account's clients, rights and usage.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account show alpha --home net/client-0")]
pub struct Show {
    /// The account. The default is that of the home's client.
    name: Option<String>,
    #[command(flatten)]
    client: ClientOptions,
}

/// The home's client.
struct Caller {
    id: ClientId,
    is_operator: bool,
}

impl Show {
    pub fn run(self) -> ExitCode {
        self.show().unwrap_or_else(|failure| self.client.format.fail(&failure))
    }

    fn show(&self) -> Result<ExitCode, Failure> {
        let (report, caller) = fetch(&self.client)?;
        let (account, usage) = self.find(report, caller.id)?;
        // The replicas list their clients only for an operator.
        let find_suspended = || with_session(&self.client, Names::default(), async |session| session.suspended_in(&account).await);
        let suspended = caller.is_operator.then(find_suspended).transpose()?;
        let output = json!({ "ok": true, "account": account_json((&account, &usage)), "suspended": suspended });
        Ok(self.client.format.end(Ok((output, ExitCode::Yes)), |_| print_account(&account, &usage, suspended.as_ref())))
    }

    fn find(&self, report: PolicyReport, client: ClientId) -> Result<(Account, AccountUsage), Failure> {
        let PolicyReport { policy, usage } = report;
        let own = policy.accounts.iter().find(|account| account.keys.iter().any(|key| key.client == client));
        let name = self.name.as_deref().unwrap_or(own.map_or(DEFAULT_ACCOUNT, |account| &account.name));
        let found = policy.accounts.iter().cloned().zip(usage).find(|(account, _)| account.name == name);
        found.ok_or_else(|| {
            Failure::new(ExitCode::No, "NoSuchAccount", format!("there is no account {name:?}: see pbft account list"))
        })
    }
}

pub fn list(options: &ClientOptions) -> ExitCode {
    let PolicyReport { policy, usage } = match fetch(options) {
        Ok((report, _)) => report,
        Err(failure) => return options.format.fail(&failure),
    };
    let accounts: Vec<Value> = policy.accounts.iter().zip(&usage).map(account_json).collect();
    let guards: Vec<Value> = policy.guards.iter().map(|guard| listed_guard_json(&policy, guard)).collect();
    let sealed: Vec<Value> = policy.sealed.all().iter().map(sealed_range_json).collect();
    let output = json!({ "ok": true, "revision": policy.revision, "accounts": accounts, "guards": guards, "sealed": sealed });
    options.format.end(Ok((output, ExitCode::Yes)), |_| {
        print_table(
            &["account", "clients", "reads", "writes", "space", "leases", "compacts"],
            policy.accounts.iter().zip(&usage).map(row),
        );
        for guard in &policy.guards {
            let exception = if policy.is_append_only(guard) { ", except to add a new key" } else { "" };
            print_text(&format!("A guard requires {}{exception}.", guard_text(guard)));
        }
        policy.sealed.all().iter().for_each(|range| print_text(&format!("Clients seal {}.", sealed_text(range))));
    })
}

fn listed_guard_json(policy: &Policy, guard: &Guard) -> Value {
    let mut json = guard_json(guard);
    if let Some(fields) = json.as_object_mut() {
        fields.insert("append_only".to_owned(), policy.is_append_only(guard).into());
    }
    json
}

/// The policy, and the home's client.
fn fetch(options: &ClientOptions) -> Result<(PolicyReport, Caller), Failure> {
    options.run(|cluster| async move {
        require_store(&cluster.genesis)?;
        let store = Store::new(cluster.client);
        let report = store.policy().await.map_err(|error| store_failure(&store, error))?;
        let id = store.client().id();
        let is_operator = store.client().chain().head().is_operator(id);
        Ok((report, Caller { id, is_operator }))
    })
}

fn account_json((account, usage): (&Account, &AccountUsage)) -> Value {
    let ranges = |keys: &KeySet| keys.intervals().iter().map(interval_json).collect::<Vec<Value>>();
    let Account { name, keys, read, write, may_compact, .. } = account;
    json!({ "name": name, "keys": keys, "read": ranges(read), "write": ranges(write), "may_compact": may_compact, "usage": usage })
}

fn row((account, usage): (&Account, &AccountUsage)) -> [String; 7] {
    let summary = |keys: &KeySet| match keys.intervals() {
        [] => "nothing".to_owned(),
        [only] => only.to_string(),
        several => format!("{} ranges", several.len()),
    };
    let clients = if account.name == DEFAULT_ACCOUNT { "all others".to_owned() } else { account.keys.len().to_string() };
    let [space, leases] = usage_text(usage);
    let compacts = if account.may_compact { "yes" } else { "no" }.to_owned();
    [account.name.clone(), clients, summary(&account.read), summary(&account.write), space, leases, compacts]
}

fn usage_text(usage: &AccountUsage) -> [String; 2] {
    [
        format!("{} of {}", size::display(usage.used_bytes), size::display(usage.quota_bytes)),
        format!("{} of {}", usage.leases, usage.max_leases),
    ]
}

fn print_account(account: &Account, usage: &AccountUsage, suspended: Option<&BTreeSet<ClientId>>) {
    let [space, leases] = usage_text(usage);
    print_text(&format!("account {}\n  uses {space}, and {leases} leases", account.name));
    for key in &account.keys {
        let user = key.user.as_ref().map(|user| format!(", bound to the user {user:?}"));
        let mark = if suspended.is_some_and(|keys| keys.contains(&key.client)) { " (suspended)" } else { "" };
        print_text(&format!("  has client {}{mark}{}", key.client, user.unwrap_or_default()));
    }
    if suspended.is_none() && !account.keys.is_empty() {
        print_text("  (use an operator's home to see whether a client is suspended)");
    }
    if account.name == DEFAULT_ACCOUNT {
        print_text("  has every client that no other account lists");
    }
    for right in [Right::Read, Right::Write] {
        match account.keys_with(right).intervals() {
            [] => print_text(&format!("  may {} nothing", right.verb())),
            ranges => ranges.iter().for_each(|keys| print_text(&format!("  may {} {keys}", right.verb()))),
        }
    }
    if account.may_compact {
        print_text("  may discard the history");
    }
}
