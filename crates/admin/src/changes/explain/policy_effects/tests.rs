//! Tests the effects that approvers are told of, for each way of taking something over.

use super::*;
use crate::ceremony::Names;
use pbft_crypto::SecretKey;
use pbft_message::ClientEntry;
use pbft_services::kv::{AccountEdit, PolicyEdit};

const ALPHA: u8 = 1;
const DELTA: u8 = 2;
const STRANGER: u8 = 3;

fn client(number: u8) -> ClientId {
    ClientId(SecretKey::from_seed(&[number; 32]).public())
}

fn operator(organisation: u8) -> ClientId {
    client(organisation.saturating_add(10))
}

fn edit(name: &str, edit: AccountEdit) -> PolicyEdit {
    PolicyEdit::Account(name.to_owned(), edit)
}

fn add_key(name: &str, number: u8) -> PolicyEdit {
    let keys = ClientEntry { signing_key: client(number), transport_key: client(number.saturating_add(100)).0 };
    edit(name, AccountEdit::AddKey { keys, user: None })
}

fn guard(prefix: &str, threshold: u32, accounts: &[&str]) -> Guard {
    Guard { keys: Interval::prefix(prefix), accounts: accounts.iter().map(|name| (*name).to_owned()).collect(), threshold }
}

/// Two founders, with a guard on their shared range.
fn founded() -> Policy {
    let mut edits = Vec::new();
    for (name, number) in [("alpha", ALPHA), ("delta", DELTA)] {
        edits.extend([edit(name, AccountEdit::Create), edit(name, AccountEdit::Quota(2048)), add_key(name, number)]);
        edits.push(edit(name, AccountEdit::Leases(5)));
        for prefix in [format!("{name}/"), "shared/".to_owned()] {
            edits.extend(RIGHTS.map(|right| edit(name, AccountEdit::Grant(right, Interval::prefix(&prefix)))));
        }
    }
    edits.push(PolicyEdit::Guard(guard("shared/", 2, &["alpha", "delta"])));
    Policy::closed().edited(&edits, 1 << 20, 1 << 20).unwrap()
}

/// The warnings for edits that these organisations have signed.
fn warnings(edits: &[PolicyEdit], signed_by: &[u8]) -> Vec<String> {
    let cards = [(ALPHA, "alpha"), (DELTA, "delta")];
    let names: Names = cards
        .iter()
        .flat_map(|(number, name)| [client(*number), operator(*number)].map(|key| (key.0, (*name).to_owned())))
        .collect();
    let signers = Signers { names, operators: signed_by.iter().copied().map(operator).collect() };
    let before = founded();
    let after = before.edited(edits, 1 << 20, 1 << 20).unwrap();
    let effects = effects_between(&before, &after, &signers);
    effects.iter().filter(|effect| !effect.is_agreed(&signers)).map(|effect| effect.describe(&signers)).collect()
}

#[test]
fn a_range_is_an_accounts_from_the_change_that_grants_it() {
    let grant = |name| edit(name, AccountEdit::Grant(Right::Write, Interval::prefix("new/")));
    let expected = r#""delta" can then overwrite and delete the keys that begin with "new/", which include keys of alpha"#;
    assert_eq!(warnings(&[grant("alpha"), grant("delta")], &[DELTA]), [format!("{expected}; not signed by alpha")]);
}

#[test]
fn a_change_at_the_cost_of_an_account_is_a_warning_until_its_owner_signs() {
    let range = Interval { start: b"a"[..].into(), end: Some(b"b"[..].into()) };
    let stranger = client(STRANGER);
    let own = client(ALPHA);
    for (edits, expected) in [
        (
            vec![edit("delta", AccountEdit::Grant(Right::Write, Interval::prefix("alpha/x")))],
            r#""delta" can then overwrite and delete the keys that begin with "alpha/x", which include keys of alpha"#.to_owned(),
        ),
        (
            vec![edit("audit", AccountEdit::Create), edit("audit", AccountEdit::Grant(Right::Read, range))],
            r#""audit" can then read the keys that begin with "a", which include keys of alpha"#.to_owned(),
        ),
        (vec![add_key("alpha", STRANGER)], format!(r#"client {stranger}, which is on no card, can then act as "alpha""#)),
        (vec![edit("alpha", AccountEdit::RevokeKey(own))], format!(r#""alpha" loses client {own}, and then has no client"#)),
        (vec![edit("alpha", AccountEdit::Quota(0))], r#""alpha" loses all of its quota of 2 KiB"#.to_owned()),
        (vec![edit("alpha", AccountEdit::Leases(0))], r#""alpha" loses all of its allowance of 5 leases"#.to_owned()),
        (vec![edit("alpha", AccountEdit::Quota(1))], r#""alpha" loses part of its quota of 2 KiB"#.to_owned()),
        (
            vec![edit("alpha", AccountEdit::Revoke(Right::Write, Interval::prefix("alpha/")))],
            r#""alpha" loses the right to write the keys that begin with "alpha/""#.to_owned(),
        ),
        (
            vec![PolicyEdit::Guard(guard("alpha/", 1, &["delta"]))],
            r#"alpha can then change the keys that begin with "alpha/" only if 1 of ["delta"] approve"#.to_owned(),
        ),
    ] {
        assert_eq!(warnings(&edits, &[DELTA]), [format!("{expected}; not signed by alpha")]);
        assert_eq!(warnings(&edits, &[DELTA, ALPHA]), [""; 0], "{expected}");
    }
}

#[test]
fn a_client_that_changes_its_account_needs_both_owners() {
    let key = client(ALPHA);
    assert_eq!(
        warnings(&[add_key("delta", ALPHA)], &[]),
        [
            format!(r#""alpha" loses client {key}, and then has no client; not signed by alpha"#),
            format!(r#"client {key}, which belongs to alpha, can then act as "delta"; not signed by delta"#),
        ]
    );
}

#[test]
fn a_guard_that_is_replaced_by_a_smaller_one_leaves_keys_unguarded() {
    let edits = [PolicyEdit::Unguard(Interval::prefix("shared/")), PolicyEdit::Guard(guard("shared/a", 1, &["alpha", "delta"]))];
    let found = warnings(&edits, &[DELTA]);
    assert!(
        found[0].starts_with(r#"without a guard, any account that may write the keys from "shared/" to before "shared/a" and"#)
    );
    assert!(
        found[1].starts_with("this weakens the guard") && found[1].ends_with("not signed by alpha; signed by delta"),
        "{found:?}"
    );
}

#[test]
fn a_guard_on_a_look_alike_is_a_warning_whoever_signs() {
    let found = warnings(&[PolicyEdit::AppendOnly(guard("\u{430}lpha/", 2, &["alpha", "delta"]))], &[ALPHA, DELTA]);
    assert!(found[0].contains("so the guard protects nothing yet"), "{found:?}");
    assert!(found[1].ends_with(r#"may only look like another: "\u{430}lpha/""#), "{found:?}");
}

#[test]
fn a_new_account_with_keys_of_its_own_gets_no_warning() {
    let mut edits = vec![edit("shop", AccountEdit::Create), add_key("shop", STRANGER), edit("alpha", AccountEdit::Quota(4096))];
    edits.extend(RIGHTS.map(|right| edit("shop", AccountEdit::Grant(right, Interval::prefix("shop/")))));
    assert_eq!(warnings(&edits, &[]), [""; 0]);
}

#[test]
fn a_guard_that_swaps_an_account_is_not_called_weaker() {
    let edits = [edit("shop", AccountEdit::Create), PolicyEdit::Guard(guard("shared/", 2, &["alpha", "shop"]))];
    let expected =
        r#"the guard on the keys that begin with "shared/" then needs 2 of ["alpha", "shop"], instead of 2 of ["alpha", "delta"]"#;
    assert_eq!(warnings(&edits, &[ALPHA])[0], format!("{expected}; not signed by delta; signed by alpha"));
}
