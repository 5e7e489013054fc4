//! The live view: a page in the browser that shows a cluster and, on a devnet, controls it.
//!
//! `monitor` and `trace` publish JSON lines to the `hub`, and `server` streams them to the page. `control` carries out its actions.

mod assets;
pub mod control;
pub mod hub;
pub mod monitor;
pub mod server;
pub mod trace;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

/// The wall clock, in microseconds since 1970.
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Shortens text of unknown length, such as a key or a replica's claim.
fn shorten(text: &str, characters: usize) -> String {
    let mut short: String = text.chars().take(characters).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    short
}
