//! The calls for accounts, users, authors and joint writes, which need store version 3 (R28, R29).

use crate::Error;
use crate::store::{Store, wall_clock};
use pbft_crypto::Digest;
use pbft_message::{Approval, ClusterOperation, PolicyChange, PolicyRefusal, codec};
use pbft_services::kv::{
    ApprovedAction, AuthCommand, AuthResult, Command, Denial, JointError, JointWrite, KeyHistory, LeaseId, Policy, PolicyEdit,
    PolicyReport, REGISTER_STORE_VERSION, RegisterCursor, RegisterEntry, RegisterPage, RegisterQuery, RegisterScope, Response,
    ResponseBody, Rights, SealedRanges, StoreError, TimedHistory, Transaction, ZONES_STORE_VERSION,
};

/// The number of entries that a search reads at a time, as it goes backwards through the register.
const SEARCH_WINDOW: u64 = 256;

impl Store {
    /// The accounts, guards and sealed ranges. Operators may call this too.
    pub async fn policy(&self) -> Result<PolicyReport, Error> {
        let response = match self.execute(&Command::Policy).await {
            // A program's cluster that has not migrated will start from this policy.
            Err(Error::Store(StoreError::Unsupported | StoreError::Denied(Denial::NotMigrated)))
                if self.client().chain().head().genesis().service.program =>
            {
                return Ok(PolicyReport { policy: Policy::of_program(false), usage: vec![Default::default()] });
            }
            response => response?,
        };
        let ResponseBody::Policy(mut report) = response.body else { return Err(Error::UnexpectedResult) };
        if !report.policy.guards.is_empty() && self.client().chain().head().store_version() >= ZONES_STORE_VERSION {
            let ResponseBody::AppendOnly(keys) = self.execute(&Command::AppendOnly).await?.body else {
                return Err(Error::UnexpectedResult);
            };
            report.policy.set_append_only(keys);
        }
        if report.policy.revision > 0 {
            report.policy.sealed = SealedRanges::clone(&*self.current_sealed_ranges().await?);
        }
        Ok(report)
    }

    /// The change that applies `edits` to the current policy. Operators sign its [digest](PolicyChange::digest).
    pub async fn draft_policy(&self, edits: &[PolicyEdit]) -> Result<PolicyChange, Error> {
        let revision = self.policy().await?.policy.revision;
        Ok(PolicyChange::new(self.client().chain().head(), revision, codec::encode(&edits)))
    }

    /// Makes a change that enough operators have signed. Every client, including this one, follows a new sealed range after
    /// [`SEALING_DELAY`](crate::SEALING_DELAY).
    pub async fn change_policy(&self, change: PolicyChange, approvals: Vec<Approval>) -> Result<(), Error> {
        let accepted = self.client().request(vec![ClusterOperation::ChangePolicy { change, approvals }.encode()]).await?;
        let result: Option<Result<(), PolicyRefusal>> = accepted.results.first().and_then(|result| codec::decode(result).ok());
        self.forget_sealed_ranges();
        Ok(result.ok_or(StoreError::Unsupported)??)
    }

    /// The keys that this client, or its user, may read. Before store version 3, that is all.
    pub async fn rights(&self) -> Result<Rights, Error> {
        match self.execute(&Command::Rights).await {
            Ok(Response { body: ResponseBody::Rights(rights), .. }) => Ok(rights),
            Ok(_) => Err(Error::UnexpectedResult),
            Err(Error::Store(StoreError::Unsupported)) => Ok(Rights::default()),
            Err(error) => Err(error),
        }
    }

    /// Reads or changes the account's users and roles. Returns the result with the store's revision.
    pub async fn auth(&self, command: AuthCommand) -> Result<(AuthResult, u64), Error> {
        match self.execute(&Command::Auth(command)).await? {
            Response { revision, body: ResponseBody::Auth(result) } => Ok((result, revision)),
            _ => Err(Error::UnexpectedResult),
        }
    }

    /// A page of the kept versions and deletions of a key, from the revision `through` downwards. Start with `u64::MAX`.
    pub async fn history(&self, key: impl AsRef<[u8]>, through: u64) -> Result<KeyHistory, Error> {
        let response = self.execute(&Command::History { key: key.as_ref().into(), through }).await?;
        if let ResponseBody::History(page) = response.body { Ok(page) } else { Err(Error::UnexpectedResult) }
    }

    /// Like [`history`](Self::history), with the agreed time of each version. Before store version 4, no version has one.
    pub async fn timed_history(&self, key: impl AsRef<[u8]>, through: u64) -> Result<TimedHistory, Error> {
        let has_times = || self.client().chain().head().store_version() >= ZONES_STORE_VERSION;
        if !has_times() {
            let page = self.history(&key, through).await?;
            // The answer tells the client of any switch that it had missed.
            if !has_times() {
                return Ok(page.into());
            }
        }
        let response = self.execute(&Command::TimedHistory { key: key.as_ref().into(), through }).await?;
        if let ResponseBody::TimedHistory(page) = response.body { Ok(page) } else { Err(Error::UnexpectedResult) }
    }

    /// The entries of the register that match a query and that this client may see, oldest first (R37). It needs store version 5.
    pub async fn register(&self, query: RegisterQuery) -> Result<Vec<RegisterEntry>, Error> {
        let mut entries = self.register_entries(query);
        let mut all = Vec::new();
        while let Some(entry) = entries.next().await? {
            all.push(entry);
        }
        Ok(all)
    }

    /// One page of the register.
    pub async fn register_page(&self, query: RegisterQuery) -> Result<RegisterPage, Error> {
        let response = self.execute(&Command::Register(query)).await?;
        if let ResponseBody::Register(page) = response.body { Ok(page) } else { Err(Error::UnexpectedResult) }
    }

    /// The register's entry for the joint write with this digest, if it has run and this client may see it.
    ///
    /// The search starts at the newest entries, and holds one page at a time.
    pub async fn finished_joint_write(&self, digest: Digest) -> Result<Option<RegisterEntry>, Error> {
        if self.client().chain().head().store_version() < REGISTER_STORE_VERSION {
            return Ok(None);
        }
        // An empty page still has the number of the newest entry.
        let mut last = self.register_page(entries_between(1, 0)).await?.newest;
        while last > 0 {
            let before = last.saturating_sub(SEARCH_WINDOW);
            if let Some(number) = self.find_joint_write(digest, entries_between(before.saturating_add(1), last)).await? {
                return Ok(self.register(entries_between(number, number)).await?.pop());
            }
            last = before;
        }
        Ok(None)
    }

    /// The number of the joint write's entry, if it is among those that `query` lists.
    async fn find_joint_write(&self, digest: Digest, mut query: RegisterQuery) -> Result<Option<u64>, Error> {
        let is_sought =
            |entry: &&RegisterEntry| matches!(&entry.action, ApprovedAction::JointWrite(write) if write.digest == digest);
        loop {
            let page = self.register_page(query.clone()).await?;
            if let Some(entry) = page.entries.iter().find(is_sought) {
                return Ok(Some(entry.number));
            }
            let Some(next) = page.next else { return Ok(None) };
            // The remaining keys of another joint write, which may be thousands, are of no interest.
            let is_seen = page.entries.last().is_some_and(|entry| entry.number == next.number);
            query.from = if is_seen { RegisterCursor { number: next.number.saturating_add(1), position: 0 } } else { next };
        }
    }

    /// Proposes a transaction on guarded keys, which expires after `ttl` seconds. If this client may approve it, it does so too.
    pub async fn propose(&self, transaction: Transaction, ttl: u64) -> Result<JointWrite, Error> {
        self.joint(&Command::Propose { transaction: vec![transaction], ttl, sent: wall_clock() }).await
    }

    /// Approves a joint write for this client's account. The last approval that it needs also runs it.
    pub async fn approve(&self, id: LeaseId, digest: Digest) -> Result<JointWrite, Error> {
        match self.joint(&Command::Approve { id, digest }).await {
            Err(Error::Store(StoreError::Joint(JointError::Withdrawn(withdrawals)))) => {
                self.joint(&Command::ApproveAgain { id, digest, withdrawals }).await
            }
            result => result,
        }
    }

    /// Removes a pending joint write of this client's account. From another account's, it removes this account's approval, which
    /// needs store version 6.
    pub async fn withdraw(&self, id: LeaseId) -> Result<(), Error> {
        // The id of an ordinary lease must not delete that lease's keys.
        self.as_stored().joint_write(id).await?;
        self.execute(&Command::Revoke { id }).await.map(drop)
    }

    /// Describes a pending joint write.
    pub async fn joint_write(&self, id: LeaseId) -> Result<JointWrite, Error> {
        self.joint(&Command::JointWrite { id }).await
    }

    /// The ids of the pending joint writes that this client has proposed or may approve.
    pub async fn joint_writes(&self) -> Result<Vec<LeaseId>, Error> {
        if let ResponseBody::JointWrites(ids) = self.execute(&Command::JointWrites).await?.body {
            Ok(ids)
        } else {
            Err(Error::UnexpectedResult)
        }
    }

    async fn joint(&self, command: &Command) -> Result<JointWrite, Error> {
        if let ResponseBody::JointWrite(write) = self.execute(command).await?.body {
            Ok(*write)
        } else {
            Err(Error::UnexpectedResult)
        }
    }
}

fn entries_between(first: u64, last: u64) -> RegisterQuery {
    RegisterQuery { scope: RegisterScope::All, from: RegisterCursor { number: first, position: 0 }, through: last }
}
