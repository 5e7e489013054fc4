//! Tests that a resealed value stays charged to its account, and that nobody can misuse this (R38).

use super::edit;
use crate::kv::tests::version_2::Fixture;
use crate::kv::*;

pub fn seal(prefix: &str, secret: u8) -> PolicyEdit {
    PolicyEdit::Seal(SealedRange { keys: Interval::prefix(prefix), secret: SecretId([secret; 16]), contact: "a".to_owned() })
}

/// A value that has the form of a sealed one, and ends with `text`.
pub fn sealed(format: SealedFormat, secret: u8, text: &str) -> Vec<u8> {
    [&format.marker()[..], &[secret; SEALING_OVERHEAD - 12], text.as_bytes()].concat()
}

fn reseal(mod_revision: u64, value: Vec<u8>) -> Command {
    Command::Reseal(Reseal { key: b"j"[..].into(), mod_revision, value: value.into() })
}

impl Fixture {
    fn used_bytes(&mut self) -> Vec<u64> {
        let ResponseBody::Policy(report) = self.run(Command::Policy).unwrap().body else { panic!("not the policy") };
        report.usage.iter().skip(1).map(|usage| usage.used_bytes).collect()
    }
}

/// The account b has written the plain value of `j` at revision 2, and `j` has then been sealed.
fn with_partners_value() -> Fixture {
    let mut fixture = Fixture::with_accounts();
    fixture.edit(&[PolicyEdit::Unguard(Interval::prefix("j"))]).unwrap();
    assert_eq!(fixture.by(2).put("j", "plain"), 2);
    fixture.edit(&[seal("j", 1)]).unwrap();
    fixture
}

#[test]
fn r38_a_resealed_value_costs_its_account_only_the_overhead_and_names_the_resealer() {
    let mut fixture = with_partners_value();
    assert_eq!(fixture.by(1).used_bytes(), [0, 135]);
    assert_eq!(fixture.run(reseal(1, sealed(SealedFormat::V2, 1, "plain"))).unwrap().body, ResponseBody::Resealed(false));
    for (revision, secret) in [(2, 1), (3, 2)] {
        fixture.edit(&[seal("j", secret)]).unwrap();
        let response = fixture.run(reseal(revision, sealed(SealedFormat::V2, secret, "plain")));
        assert_eq!(response, Ok(Response { revision: revision + 1, body: ResponseBody::Resealed(true) }));
        assert_eq!(fixture.restored().used_bytes(), [0, 135 + 108]);
    }
    let authors: Vec<String> = fixture.history("j", u64::MAX).versions.into_iter().map(|one| one.author.unwrap().account).collect();
    assert_eq!(authors, ["a", "a", "b"]);
    fixture.run(Put::new("j", sealed(SealedFormat::V2, 2, "plain"))).unwrap();
    assert_eq!(fixture.used_bytes(), [135 + 108, 0]);
}

#[test]
fn r38_resealing_is_no_way_to_write_at_a_partners_cost() {
    let mut fixture = with_partners_value();
    let good = sealed(SealedFormat::V2, 1, "plain");
    let bad =
        [sealed(SealedFormat::V2, 1, "longer"), sealed(SealedFormat::V2, 2, "plain"), sealed(SealedFormat::V1, 1, "plain"), vec![]];
    for value in bad {
        assert_eq!(fixture.by(1).run(reseal(2, value)), Err(Denial::Sealed.into()));
    }
    assert_eq!(fixture.by(9).run(reseal(2, good.clone())), Err(Denial::Account.into()));

    fixture.by(1).edit(&[edit("b", AccountEdit::Quota(200))]).unwrap();
    assert_eq!(fixture.run(reseal(2, good.clone())), Err(StoreError::NoSpace { quota: 200 }));
    fixture.edit(&[edit("b", AccountEdit::Quota(1000)), super::guard("j", &["a", "b"], 2)]).unwrap();
    assert_eq!(fixture.run(reseal(2, good.clone())), Err(Denial::Guarded.into()));
    fixture.edit(&[PolicyEdit::Unguard(Interval::prefix("j"))]).unwrap();
    assert_eq!(fixture.run(reseal(2, good.clone())).unwrap().revision, 3);
    assert_eq!(fixture.run(reseal(3, good.clone())), Err(Denial::Sealed.into()));
    fixture.edit(&[PolicyEdit::Unseal(Interval::prefix("j"))]).unwrap();
    assert_eq!(fixture.run(reseal(3, good.clone())), Err(Denial::Sealed.into()));
    assert_eq!(Fixture::of_version(5).run(reseal(2, good)), Err(StoreError::Unsupported));
}
