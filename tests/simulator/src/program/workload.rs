//! The random operations that clients send to the ledger.

use crate::genesis::client_entry;
use pbft_crypto::seeded::Rng;
use pbft_message::call::read_only;

/// Draws an operation of a cluster with this many clients. A note has at least `padding` bytes.
pub fn draw_operation(rng: &mut Rng, clients: u32, padding: usize, may_hang: bool) -> Vec<u8> {
    let text = match rng.below(32) {
        0..=3 => "open".to_owned(),
        4..=13 => format!("pay {} {}", draw_name(rng, clients), rng.below(600)),
        14..=18 => format!("note {} é\"{:-<padding$}", rng.below(8), rng.below(1000)),
        19 | 20 => format!("erase {}", rng.below(8)),
        21..=25 => draw_read(rng, clients),
        26 => return read_only(draw_read(rng, clients).as_bytes()),
        27 => return read_only(b"open"),
        28 => return b"not UTF-8: \xfe".to_vec(),
        29 => rng.pick(&["time", "time", ""]).to_owned(),
        // A call that hangs takes seconds, so it is rare.
        30 if rng.percent(10) => if may_hang { "hang" } else { "crash" }.to_owned(),
        30 => rng.pick(&["crash", "coin", "dice"]).to_owned(),
        _ => rng.pick(&["hoard", "long-value", "long-key", "long-result"]).to_owned(),
    };
    text.into_bytes()
}

/// Draws an operation that only reads.
pub fn draw_read(rng: &mut Rng, clients: u32) -> String {
    match rng.below(5) {
        0 => "total".to_owned(),
        1 => format!("recall {}", rng.below(8)),
        2 => format!("recall {}", rng.pick(&["hoard", "long", "toss"])),
        _ => format!("balance {}", draw_name(rng, clients)),
    }
}

fn draw_name(rng: &mut Rng, clients: u32) -> String {
    client_entry(rng.below(clients.into()) as u32).signing_key.to_string()
}
