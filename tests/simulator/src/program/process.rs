//! The ledger as a program that speaks the protocol's lines, without a process or a thread.
//!
//! A call cannot wait for the replica's answer here. The program therefore asks for what is missing, and starts the calls again.

use super::ledger::{AFTER_ACCOUNTS, FIRST_ACCOUNT, Ledger, Missing, State, Writes};
use pbft_program::lines::{Calls, Done, FromProgram, Range, ToProgram};
use pbft_program::{Hello, Program, ProgramError};
use std::collections::BTreeMap;

pub const NAME: &str = "ledger";
/// So few that most ranges take several pages.
const PAGE_ENTRIES: u64 = 2;

#[derive(Default)]
pub struct LedgerProgram {
    /// The `execute` or `read` that is not done yet.
    calls: Option<Calls>,
    /// The last line that it sent.
    said: Option<FromProgram>,
    /// It outlives the calls, and includes their writes even if the replica discards them.
    cache: Writes,
    /// The accounts that it has listed for the present calls.
    accounts: BTreeMap<String, String>,
    has_all_accounts: bool,
}

impl LedgerProgram {
    fn next_message(&mut self) -> FromProgram {
        let Some(calls) = &self.calls else {
            assert!(self.said.is_none(), "the replica waits for a program that has nothing to say");
            return FromProgram::Hello(Hello { protocol: 1, service: NAME.to_owned(), version: 1 });
        };
        match self.run(calls) {
            Ok(done) => {
                self.cache.extend(done.writes.clone());
                self.calls = None;
                FromProgram::Done(done)
            }
            Err(Missing::Key(key)) => FromProgram::Get(vec![key]),
            Err(Missing::Accounts) => {
                let from = self.accounts.last_key_value().map_or_else(|| FIRST_ACCOUNT.to_owned(), |(last, _)| format!("{last}\0"));
                FromProgram::Range(Range { from, to: Some(AFTER_ACCOUNTS.to_owned()), limit: PAGE_ENTRIES })
            }
        }
    }

    fn run(&self, calls: &Calls) -> Result<Done, Missing> {
        let mut ledger = Ledger::new(self);
        let mut results = Vec::new();
        for call in &calls.calls {
            results.push(match calls.time {
                Some(time) => Some(ledger.execute(time, &call.client, &call.operation)?),
                None => ledger.read(&call.operation)?,
            });
        }
        Ok(Done { results, writes: ledger.writes, too_large: false })
    }
}

impl State for LedgerProgram {
    fn value(&self, key: &str) -> Result<Option<String>, Missing> {
        self.cache.get(key).cloned().ok_or_else(|| Missing::Key(key.to_owned()))
    }

    fn accounts(&self) -> Result<BTreeMap<String, String>, Missing> {
        if self.has_all_accounts { Ok(self.accounts.clone()) } else { Err(Missing::Accounts) }
    }
}

impl Program for LedgerProgram {
    fn send(&mut self, line: &str) -> Result<(), ProgramError> {
        match (ToProgram::parse(line)?, &self.said) {
            (ToProgram::Execute(calls) | ToProgram::Read(calls), Some(FromProgram::Hello(_) | FromProgram::Done(_))) => {
                if calls.forget {
                    self.cache.clear();
                }
                self.accounts.clear();
                self.has_all_accounts = false;
                self.calls = Some(calls);
            }
            (ToProgram::Values(values), Some(FromProgram::Get(keys))) => self.cache.extend(keys.iter().cloned().zip(values)),
            (ToProgram::Entries { entries, more }, Some(FromProgram::Range(_))) => {
                self.accounts.extend(entries);
                self.has_all_accounts = !more;
            }
            (ToProgram::Execute(_) | ToProgram::Read(_), _) => {
                unreachable!("the replica sends calls while the program awaits an answer")
            }
            _ => unreachable!("the replica sends an answer that the program did not ask for: {line}"),
        }
        Ok(())
    }

    fn receive(&mut self) -> Result<String, ProgramError> {
        let message = self.next_message();
        Ok(self.said.insert(message).line())
    }
}
