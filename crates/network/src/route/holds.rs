//! Keeps a process from repeating a request that a proxy has refused.
//!
//! A directory locks an account after a few wrong passwords, whichever links they came from. A refusal therefore puts a *hold* on
//! all requests that would be refused for the same reason. When the hold runs out, one may try, and the next hold is longer.

use super::proxy::Proxy;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const FIRST_HOLD: Duration = Duration::from_secs(15);
/// The longest hold after a refused password, and after any other refusal.
const MAX_PASSWORD_HOLD: Duration = Duration::from_secs(600);
const MAX_OTHER_HOLD: Duration = Duration::from_secs(60);

/// The holds belong to the process, because its endpoints share the account, and some of them live for only a few seconds.
static HOLDS: Mutex<Holds> = Mutex::new(Holds(BTreeMap::new()));

/// A proxy with its credentials, and the `host:port` that it has refused. `None` stands for all of them.
type Scope = (Proxy, Option<String>);

/// The refusals that no later answer has lifted.
#[derive(Default)]
pub(crate) struct Holds(BTreeMap<Scope, Hold>);

struct Hold {
    status: u16,
    since: Instant,
    length: Duration,
}

impl Holds {
    pub fn of_process() -> MutexGuard<'static, Self> {
        HOLDS.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails with the status of the earlier refusal if a request for `target` must wait.
    pub fn check(&self, proxy: &Proxy, target: &str, now: Instant) -> Result<(), u16> {
        for scope in scopes(proxy, target) {
            if let Some(hold) = self.0.get(&scope)
                && now.duration_since(hold.since) < hold.length
            {
                return Err(hold.status);
            }
        }
        Ok(())
    }

    /// Like [`check`](Self::check), for a request that is about to be sent. The others then wait for its answer.
    pub fn claim(&mut self, proxy: &Proxy, target: &str, now: Instant) -> Result<(), u16> {
        self.check(proxy, target, now)?;
        for scope in scopes(proxy, target) {
            if let Some(hold) = self.0.get_mut(&scope) {
                let longest = if matches!(hold.status, 401 | 407) { MAX_PASSWORD_HOLD } else { MAX_OTHER_HOLD };
                hold.since = now;
                hold.length = hold.length.saturating_mul(2).min(longest);
            }
        }
        Ok(())
    }

    /// Notes the status with which a proxy has answered a request for `target`.
    pub fn record(&mut self, proxy: &Proxy, target: &str, status: u16, now: Instant) {
        let [all, one] = scopes(proxy, target);
        let scope = match status {
            401 | 407 | 429 => all,
            // The proxy has accepted the request. If it could not reach the target, that may change at any moment.
            200..=299 | 404 | 408 | 500.. => {
                self.0.remove(&all);
                self.0.remove(&one);
                return;
            }
            _ => one,
        };
        let hold = self.0.entry(scope).or_insert(Hold { status, since: now, length: FIRST_HOLD });
        hold.status = status;
    }
}

fn scopes(proxy: &Proxy, target: &str) -> [Scope; 2] {
    [(proxy.clone(), None), (proxy.clone(), Some(target.to_owned()))]
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGETS: [&str; 3] = ["a:1", "b:1", "c:1"];

    /// The seconds at which requests reach a proxy that answers each with `status`, if three links try every second.
    fn requests(status: u16, seconds: u64) -> Vec<u64> {
        let proxy: Proxy = "http://u:p@proxy:1".parse().unwrap();
        let (mut holds, start, mut sent) = (Holds::default(), Instant::now(), Vec::new());
        for second in 0..seconds {
            let now = start.checked_add(Duration::from_secs(second)).unwrap();
            let asked: Vec<&str> = TARGETS.into_iter().filter(|target| holds.claim(&proxy, target, now).is_ok()).collect();
            for target in asked {
                holds.record(&proxy, target, status, now);
                sent.push(second);
            }
        }
        sent
    }

    #[test]
    fn a_refused_password_is_tried_by_one_link_at_growing_intervals() {
        assert_eq!(requests(407, 2200), [0, 0, 0, 15, 45, 105, 225, 465, 945, 1545, 2145]);
    }

    #[test]
    fn a_forbidden_target_waits_alone_and_an_unreachable_one_not_at_all() {
        assert_eq!(requests(403, 170), [0, 15, 45, 105, 165].map(|second| [second; 3]).concat());
        assert_eq!(requests(503, 2), [0, 0, 0, 1, 1, 1]);
    }

    #[test]
    fn a_hold_concerns_one_password_and_ends_when_that_is_accepted() {
        let [wrong, right]: [Proxy; 2] = ["http://u:old@proxy:1", "http://u:new@proxy:1"].map(|url| url.parse().unwrap());
        let (mut holds, now) = (Holds::default(), Instant::now());
        holds.record(&wrong, "a:1", 407, now);
        assert_eq!([&wrong, &right].map(|proxy| holds.check(proxy, "b:1", now)), [Err(407), Ok(())]);
        holds.record(&wrong, "c:1", 200, now);
        assert_eq!(holds.check(&wrong, "b:1", now), Ok(()));
    }
}
