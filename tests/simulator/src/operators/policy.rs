//! Draws changes of the policy: valid ones, and ones that lack a signature or are for another revision, epoch or cluster (R28).

use crate::checks::store::access::{Access, interval_bits};
use crate::clients::Purpose;
use crate::genesis::{ACCOUNTS, AUDITOR, STOLEN_KEY, client_entry};
use crate::world::World;
use pbft_crypto::Digest;
use pbft_crypto::seeded::Rng;
use pbft_message::{Approval, ClusterOperation, PolicyChange, codec};
use pbft_services::kv::{AccountEdit, Guard, Interval, PolicyEdit, Right};

/// The accounts' quotas together must stay below that of the store.
const MAX_QUOTA: u64 = 40_000;

impl World {
    /// Lets a client submit a change. It may be stale by the time that it is ordered.
    pub fn submit_policy(&mut self, client: u32) {
        let (current, access) = (self.chain().head().clone(), &self.history.reference.store.model.access);
        let edits = draw_policy_edits(&mut self.rng, access, self.plan.clients);
        let (mut change, mut keys) =
            (PolicyChange::new(&current, access.revision, codec::encode(&edits)), self.operators.enough_keys(&current));
        match self.rng.below(16) {
            0 => _ = keys.pop(),
            1 => change.cluster = Digest::ZERO,
            2 => change.configuration = Digest::ZERO,
            3..9 if has_auditor(access) => return self.post_or_approve(client, change),
            _ => {}
        }
        self.trace.note(self.now, || format!("client {client} submits {edits:?} for revision {}", change.revision));
        let approvals = keys.iter().map(|key| Approval::sign(&change.digest(), key)).collect();
        self.request(client, [(ClusterOperation::ChangePolicy { change, approvals }.encode().into(), Purpose::Workload)]);
    }
}

/// Draws valid edits for the next revision of the policy.
pub fn draw_policy_edits(rng: &mut Rng, access: &Access, clients: u32) -> Vec<PolicyEdit> {
    if has_auditor(access) { draw_edits(rng, access, clients) } else { first_edits(rng, access) }
}

/// Whether the first edits have taken effect.
fn has_auditor(access: &Access) -> bool {
    access.accounts.len() > ACCOUNTS.len() + 1
}

fn of_account(name: &str, edits: impl IntoIterator<Item = AccountEdit>) -> Vec<PolicyEdit> {
    edits.into_iter().map(|edit| PolicyEdit::Account(name.to_owned(), edit)).collect()
}

fn between(start: u64, end: u64) -> Interval {
    let key = |number: u64| format!("k{number}").into_bytes().into();
    Interval { start: key(start), end: Some(key(end)) }
}

fn draw_guard(rng: &mut Rng, keys: Interval) -> Guard {
    let mut accounts: Vec<String> = ACCOUNTS.map(str::to_owned).into();
    rng.shuffle(&mut accounts);
    accounts.truncate(rng.pick(&[2, 3]));
    Guard { keys, threshold: rng.pick(&[1, 2, 2, 2, accounts.len() as u32]), accounts }
}

fn draw_guard_edit(rng: &mut Rng, keys: Interval) -> PolicyEdit {
    let guard = draw_guard(rng, keys);
    if rng.percent(50) { PolicyEdit::AppendOnly(guard) } else { PolicyEdit::Guard(guard) }
}

/// Gives each account a client and most of the keys, so that many commands succeed and interfere.
fn first_edits(rng: &mut Rng, access: &Access) -> Vec<PolicyEdit> {
    let key = |id: u32| AccountEdit::AddKey { keys: client_entry(id), user: None };
    let mut edits = of_account("default", [AccountEdit::RevokeAll]);
    for (client, name) in (0..).zip(ACCOUNTS) {
        let rights = [Right::Read, Right::Write].map(|right| AccountEdit::Grant(right, between(rng.below(3), rng.between(6, 8))));
        // Founders have their accounts already.
        if access.revision == 0 {
            edits.extend(of_account(name, [AccountEdit::Create, key(client)]));
        }
        edits.extend(of_account(name, [AccountEdit::Quota(rng.pick(&[700, 9000])), AccountEdit::Leases(5)]));
        edits.extend(of_account(name, rights));
    }
    edits.extend(of_account(rng.pick(&ACCOUNTS), [key(STOLEN_KEY)]));
    let reads_all = AccountEdit::Grant(Right::Read, Interval::prefix(""));
    edits.extend(of_account("auditor", [AccountEdit::Create, key(AUDITOR), reads_all, AccountEdit::Compaction(true)]));
    edits.extend([draw_guard(rng, between(4, 5)), draw_guard(rng, between(5, 6))].map(PolicyEdit::Guard));
    edits
}

fn draw_edits(rng: &mut Rng, access: &Access, clients: u32) -> Vec<PolicyEdit> {
    let (account, right, start) =
        (&access.accounts[1 + rng.index(ACCOUNTS.len())], rng.pick(&[Right::Read, Right::Write]), rng.below(8));
    let (keys, mut held) = (between(start, start + 1), account.keys);
    let edit = match rng.below(14) {
        0..2 if access.guarded() & interval_bits(&keys) == 0 => return vec![draw_guard_edit(rng, keys)],
        0 => return vec![PolicyEdit::Unguard(keys)],
        1 => return vec![PolicyEdit::Unguard(keys.clone()), draw_guard_edit(rng, keys)],
        2..6 if *held.with(right) & interval_bits(&keys) == 0 => AccountEdit::Grant(right, keys),
        2..6 => AccountEdit::Revoke(right, keys),
        6 => AccountEdit::Quota(MAX_QUOTA.min(account.register_bytes + rng.pick(&[200, 500, 9000]))),
        7 => AccountEdit::Leases(rng.between(1, 8)),
        8 => AccountEdit::Compaction(!account.may_compact),
        9 | 10 => AccountEdit::AddKey { keys: client_entry(STOLEN_KEY), user: None },
        _ => {
            let user = rng.pick(&[None, None, Some("root"), Some("user")]).map(str::to_owned);
            AccountEdit::AddKey { keys: client_entry(rng.below(clients.into()) as u32), user }
        }
    };
    of_account(&account.name, [edit])
}
