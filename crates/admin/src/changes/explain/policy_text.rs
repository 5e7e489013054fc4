//! Says in plain words what the edits of a policy do. Names are quoted, because a proposal may hold any text.

use crate::changes::error::Error;
use pbft_message::{PolicyChange, codec};
use pbft_services::kv::{Account, AccountEdit, Guard, Policy, PolicyEdit, Right, SealedRange};
use pbft_text::size;
use std::time::Duration;

pub fn edits_of(change: &PolicyChange) -> Result<Vec<PolicyEdit>, Error> {
    codec::decode(&change.edits).map_err(|_| Error::DamagedEdits)
}

/// An edit in one line.
pub fn edit_text(edit: &PolicyEdit) -> String {
    match edit {
        PolicyEdit::Account(name, edit) => account_edit_text(name, edit),
        PolicyEdit::Guard(guard) => format!("Require {}, in place of any earlier guard on these keys.", guard_text(guard)),
        PolicyEdit::AppendOnly(guard) => {
            format!("Require {}, except to add a new key, in place of any earlier guard on these keys.", guard_text(guard))
        }
        PolicyEdit::Unguard(keys) => format!("Stop requiring approvals for {keys}."),
        PolicyEdit::Seal(range) => format!("Have clients seal {}.", sealed_text(range)),
        PolicyEdit::Unseal(keys) => format!("Stop sealing {keys}."),
        PolicyEdit::CallTime(millis) => format!("Give each call of the program {:?}.", Duration::from_millis(*millis)),
        other => format!("{other:?}"),
    }
}

/// An edit that admits an organisation. A client that no account lists has none to leave, and is not suspended.
pub fn newcomer_edit_text(edit: &PolicyEdit, before: &Policy) -> String {
    match edit {
        PolicyEdit::Account(name, AccountEdit::AddKey { keys, user: None })
            if before.account_listing(keys.signing_key).is_none() =>
        {
            let mut text = format!(
                "Let client {}, with transport key {}, act for {name:?}, with all of its rights.",
                keys.signing_key, keys.transport_key
            );
            // The newcomer chooses its name, so approvers must see what an account of that name holds already.
            for held in before.account(name).map(held_rights).unwrap_or_default() {
                text.push_str(&format!(" That account may {held}."));
            }
            text
        }
        _ => edit_text(edit),
    }
}

fn held_rights(account: &Account) -> Vec<String> {
    let mut rights = Vec::new();
    for right in [Right::Read, Right::Write] {
        rights.extend(account.keys_with(right).intervals().iter().map(|keys| format!("{} {keys}", right.verb())));
    }
    if account.may_compact {
        rights.push("discard the history of all accounts".to_owned());
    }
    rights
}

/// A sealed range, as the object of a sentence.
pub fn sealed_text(SealedRange { keys, secret, contact }: &SealedRange) -> String {
    format!("{keys} with the secret {secret}, for which to ask {contact:?}")
}

/// A guard's requirement, as the object of a sentence.
pub fn guard_text(Guard { keys, accounts, threshold }: &Guard) -> String {
    let remark = if accounts.len() < *threshold as usize { " (too few accounts: replace the guard)" } else { "" };
    format!("the approval of {threshold} of {accounts:?}{remark} for changes to {keys}")
}

fn account_edit_text(name: &str, edit: &AccountEdit) -> String {
    match edit {
        AccountEdit::Create => format!("Create the account {name:?}."),
        AccountEdit::AddKey { keys, user } => {
            let acting = user.as_ref().map_or_else(|| "with all of its rights".to_owned(), |user| format!("as its user {user:?}"));
            format!(
                "Let client {}, with transport key {}, leave any other account and act for {name:?}, {acting}. \
                 From store version 4 on, this also undoes a suspension, or a revocation by one of several operators.",
                keys.signing_key, keys.transport_key
            )
        }
        AccountEdit::RevokeKey(client) => format!("Revoke client {client} of {name:?} permanently."),
        AccountEdit::Grant(right, keys) => format!("Let {name:?} {} {keys}.", right.verb()),
        AccountEdit::Revoke(right, keys) => format!("No longer let {name:?} {} {keys}.", right.verb()),
        AccountEdit::RevokeAll => format!("Take all rights from {name:?}."),
        AccountEdit::Compaction(true) => format!("Let {name:?} discard the history of all accounts."),
        AccountEdit::Compaction(false) => format!("No longer let {name:?} discard the history."),
        AccountEdit::Quota(bytes) => format!("Set the quota of {name:?} to {}.", size::display(*bytes)),
        AccountEdit::Leases(count) => format!("Let {name:?} have at most {count} leases."),
        other => format!("{other:?} for {name:?}"),
    }
}
