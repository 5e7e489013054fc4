//! `pbft secret list`: compares the policy's sealed ranges with the secrets in a home.

use crate::commands::kv::{require_store, sealed_range_json, store_failure};
use pbft_kv::{Secret, Store};
use pbft_node::ExitCode;
use pbft_services::kv::{SealedRange, SealedRanges, SecretId};
use pbft_toolkit::client_home::ClientOptions;
use pbft_toolkit::output::{print_table, print_text, print_warning};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;

pub fn run(options: &ClientOptions) -> ExitCode {
    let fetched = options.run(|cluster| async move {
        require_store(&cluster.genesis)?;
        let store = Store::new(cluster.client);
        store.sealed_ranges().await.map_err(|error| store_failure(&store, error))
    });
    let ranges = match fetched {
        Ok(ranges) => ranges,
        Err(failure) => return options.format.fail(&failure),
    };
    let held = held_secrets(&options.home, &ranges);
    let sealed: Vec<Value> = ranges.all().iter().map(sealed_range_json).collect();
    let output = json!({ "ok": true, "sealed": sealed, "held": held.iter().map(SecretId::to_string).collect::<Vec<String>>() });
    options.format.end(Ok((output, ExitCode::Yes)), |_| show(&ranges, &held))
}

/// The usable secrets in `keys/`, and those of the ranges that systemd passes as credentials.
fn held_secrets(home: &Path, ranges: &SealedRanges) -> BTreeSet<SecretId> {
    let files = home.join("keys").read_dir().into_iter().flatten().flatten();
    let in_folder = files.filter_map(|file| file.file_name().to_str()?.strip_suffix(".secret")?.parse().ok());
    let mut secrets: BTreeSet<SecretId> = in_folder.chain(ranges.all().iter().map(|range| range.secret)).collect();
    secrets.retain(|id| match Secret::load(home, *id) {
        Ok(found) => found.is_some(),
        Err(error) => {
            print_warning(&error.to_string());
            false
        }
    });
    secrets
}

fn show(ranges: &SealedRanges, held: &BTreeSet<SecretId>) {
    let row = |SealedRange { keys, secret, contact }: &SealedRange| {
        let is_held = if held.contains(secret) { "yes" } else { "no" };
        [keys.to_string(), secret.to_string(), contact.clone(), is_held.to_owned()]
    };
    if ranges.all().is_empty() {
        print_text("No range is sealed.");
    } else {
        print_table(&["range", "secret", "contact", "held"], ranges.all().iter().map(row));
    }
    for id in held.iter().filter(|id| ranges.all().iter().all(|range| range.secret != **id)) {
        print_text(&format!("This home also holds the secret {id}, which seals no new values."));
    }
}
