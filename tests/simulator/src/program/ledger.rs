//! The ledger's rules, which the program and the reference model share.

use pbft_message::ServiceParameters;
use pbft_program::lines::CallResult;
pub use pbft_program::lines::Writes;
use std::collections::BTreeMap;

pub const MAX_KEY_BYTES: usize = 128;
pub const MAX_VALUE_BYTES: usize = 7 << 10;
pub const MAX_RESULT_BYTES: usize = 12 << 10;
/// Only the operation `hoard` reaches the quota. Near it, results would depend on the grouping of calls.
pub const QUOTA_BYTES: usize = 6 << 10;
pub const OPENING_BALANCE: u64 = 1000;
/// The keys of all accounts lie between these two.
pub const FIRST_ACCOUNT: &str = "account/";
pub const AFTER_ACCOUNTS: &str = "account0";
/// A note keeps only this much of its text, which a run may pad to fill requests.
const NOTE_BYTES: usize = 100;

/// The genesis's description of the ledger. Its limits are low, so that passing one is cheap.
pub fn ledger_parameters() -> ServiceParameters {
    ServiceParameters {
        name: "ledger".to_owned(),
        program: true,
        max_key_bytes: MAX_KEY_BYTES,
        max_value_bytes: MAX_VALUE_BYTES,
        max_result_bytes: MAX_RESULT_BYTES,
        ..ServiceParameters::default()
    }
}

/// The part of the state that a call needs, and that the program must first ask for.
#[derive(Debug)]
pub enum Missing {
    Key(String),
    Accounts,
}

/// The state from before a series of calls.
pub trait State {
    fn value(&self, key: &str) -> Result<Option<String>, Missing>;
    fn accounts(&self) -> Result<BTreeMap<String, String>, Missing>;
}

impl State for BTreeMap<String, String> {
    fn value(&self, key: &str) -> Result<Option<String>, Missing> {
        Ok(self.get(key).cloned())
    }

    fn accounts(&self) -> Result<Self, Missing> {
        let accounts = self.iter().filter(|(key, _)| key.starts_with(FIRST_ACCOUNT));
        Ok(accounts.map(|(key, value)| (key.clone(), value.clone())).collect())
    }
}

/// A state with the writes of the calls so far.
pub struct Ledger<'a> {
    state: &'a dyn State,
    pub writes: Writes,
    /// The writes since this was last emptied.
    pub last_writes: Writes,
}

impl<'a> Ledger<'a> {
    pub fn new(state: &'a dyn State) -> Self {
        Self { state, writes: Writes::new(), last_writes: Writes::new() }
    }

    /// Answers an operation that only reads. `None` means that it must be ordered.
    pub fn read(&self, operation: &str) -> Result<Option<CallResult>, Missing> {
        Ok(match operation.split_once(' ') {
            Some(("balance", name)) => Some(self.balance(name)?.map_or_else(|| refused("no such account"), ok)),
            Some(("recall", key)) => Some(self.value(&format!("note/{key}"))?.map_or_else(|| refused("no such note"), ok)),
            None if operation == "total" => Some(ok(self.balances()?.iter().sum::<u64>())),
            _ => None,
        })
    }

    pub fn execute(&mut self, time: u64, client: &str, operation: &str) -> Result<CallResult, Missing> {
        if let Some(result) = self.read(operation)? {
            return Ok(result);
        }
        let words: Vec<&str> = operation.split(' ').collect();
        let (key, value) = match words[..] {
            ["open"] if self.balance(client)?.is_some() => return Ok(refused("already open")),
            ["open"] => (account(client), Some(OPENING_BALANCE.to_string())),
            ["pay", to, amount] => return self.pay(client, to, amount.parse().unwrap()),
            ["note", key, text] => (format!("note/{key}"), Some(text.chars().take(NOTE_BYTES).collect())),
            ["erase", key] => (format!("note/{key}"), None),
            ["toss", side] => {
                self.write("note/toss".to_owned(), Some(side.to_owned()));
                return Ok(ok(side));
            }
            ["time"] => return Ok(ok(time)),
            // These pass a limit. The first two write keys that can be recalled, so that a stale cache shows.
            ["hoard"] => ("note/hoard".to_owned(), Some("h".repeat(QUOTA_BYTES + 1))),
            ["long-value"] => ("note/long".to_owned(), Some("v".repeat(MAX_VALUE_BYTES + 1))),
            ["long-key"] => ("k".repeat(MAX_KEY_BYTES + 1), Some(String::new())),
            ["long-result"] => return Ok(ok("r".repeat(MAX_RESULT_BYTES + 1))),
            _ => return Ok(refused("unknown operation")),
        };
        self.write(key, value);
        Ok(ok("done"))
    }

    fn write(&mut self, key: String, value: Option<String>) {
        self.last_writes.insert(key.clone(), value.clone());
        self.writes.insert(key, value);
    }

    fn pay(&mut self, from: &str, to: &str, amount: u64) -> Result<CallResult, Missing> {
        let (Some(balance), Some(_)) = (self.balance(from)?, self.balance(to)?) else { return Ok(refused("no such account")) };
        let Some(rest) = balance.checked_sub(amount) else { return Ok(refused("insufficient funds")) };
        self.write(account(from), Some(rest.to_string()));
        let received = self.balance(to)?.unwrap_or(0) + amount;
        self.write(account(to), Some(received.to_string()));
        Ok(ok("paid"))
    }

    /// Whether the balances add up to what their accounts were opened with.
    pub fn is_balanced(&self) -> bool {
        self.balances().is_ok_and(|balances| balances.iter().sum::<u64>() == OPENING_BALANCE * balances.len() as u64)
    }

    fn balances(&self) -> Result<Vec<u64>, Missing> {
        let mut accounts = self.state.accounts()?;
        for (key, value) in self.writes.iter().filter(|(key, _)| key.starts_with(FIRST_ACCOUNT)) {
            accounts.insert(key.clone(), value.clone().expect("no account is closed"));
        }
        Ok(accounts.values().map(|balance| balance.parse().unwrap()).collect())
    }

    fn balance(&self, name: &str) -> Result<Option<u64>, Missing> {
        Ok(self.value(&account(name))?.map(|balance| balance.parse().unwrap()))
    }

    fn value(&self, key: &str) -> Result<Option<String>, Missing> {
        self.writes.get(key).map_or_else(|| self.state.value(key), |written| Ok(written.clone()))
    }
}

fn account(name: &str) -> String {
    format!("{FIRST_ACCOUNT}{name}")
}

fn ok(result: impl ToString) -> CallResult {
    CallResult::Ok(result.to_string())
}

fn refused(reason: &str) -> CallResult {
    CallResult::Refused(reason.to_owned())
}
