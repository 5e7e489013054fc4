//! Checks that expose mistakes in our own bookkeeping. This crate is internal to the PBFT libraries.
//!
//! Shipped programs must never panic, so their arithmetic saturates. That would also hide a wrong count from the tests. A counter
//! therefore goes down with [`deduct`], and a structure with redundant fields has a `check_invariants` method for the simulator.
//! A step of the protocol states what it relies on with [`invariant!`]. None of these is a way to check input, which must be
//! refused with an error.

use std::fmt::Debug;
use std::ops::Sub;

/// The start of the panic message of [`deduct`], which the process tests look for in the replicas' logs.
pub const UNDERFLOW: &str = "a counter underflows";

/// The start of the panic message of [`invariant!`], which the process tests also look for.
pub const BROKEN: &str = "an invariant is broken";

/// Whether [`invariant!`] is checked. This crate's setting decides, so a profile can enable the checks and no other debug assertion.
pub const IS_CHECKED: bool = cfg!(debug_assertions);

/// Asserts a condition that only a bug in our own code can break. The text states the condition in words.
///
/// Unless [`IS_CHECKED`] is set, the condition is not evaluated, so it must have no side effects.
#[macro_export]
macro_rules! invariant {
    ($holds:expr, $words:literal $(,)?) => {
        if $crate::IS_CHECKED {
            assert!($holds, "{}: expected that {}", $crate::BROKEN, $words);
        }
    };
}

/// The outcome of checking invariants. An error describes the first that is broken.
pub type Checked = Result<(), String>;

/// Takes an amount from the counter to which it was added earlier.
///
/// An underflow panics in builds with debug assertions, such as the tests. In other builds the counter stops at zero.
#[track_caller]
#[inline]
pub fn deduct<T: Copy + Debug + Ord + Sub<Output = T>>(counter: &mut T, amount: T) {
    debug_assert!(amount <= *counter, "{UNDERFLOW}: {counter:?} - {amount:?}");
    *counter = counter.sub(amount.min(*counter));
}

/// Checks a condition, which `invariant` states in words.
pub fn ensure(holds: bool, invariant: &str) -> Checked {
    if holds { Ok(()) } else { Err(format!("expected that {invariant}")) }
}

/// Checks that a counter or an index equals the value that was computed again from its source.
pub fn ensure_equal<T: Debug + PartialEq>(name: &str, kept: T, computed: T) -> Checked {
    if kept == computed { Ok(()) } else { Err(format!("{name}: found {kept:?}, expected {computed:?}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(debug_assertions, should_panic(expected = "a counter underflows: 2 - 3"))]
    fn an_underflow_panics_only_with_debug_assertions() {
        let mut counter = 5_u64;
        deduct(&mut counter, 3);
        deduct(&mut counter, 3);
        assert_eq!(counter, 0);
    }

    #[test]
    #[cfg_attr(debug_assertions, should_panic(expected = "an invariant is broken: expected that a vote is left"))]
    fn an_invariant_is_evaluated_only_with_debug_assertions() {
        let mut votes = vec![1];
        invariant!(votes.pop().is_some(), "there is a vote");
        invariant!(votes.pop().is_some(), "a vote is left");
        assert_eq!(votes, [1]);
    }
}
