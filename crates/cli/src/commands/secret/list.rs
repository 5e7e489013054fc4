//! `pbft secret list`: compares the policy's sealed ranges with the secrets in a home, and with those that their values need.

use crate::commands::kv::{require_data_access, require_store, sealed_range_json, store_failure};
use pbft_admin::changes::{overdue_secrets, past_seals};
use pbft_client::command::client_home::ClientOptions;
use pbft_kv::{Census, Error, Secret, Store};
use pbft_os::ExitCode;
use pbft_os::command::output::{print_table, print_text, print_warning};
use pbft_services::kv::{Interval, KeySet, REGISTER_STORE_VERSION, SealedRange, SealedRanges, SecretId, StoreError};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// A sealed range, with the counts of its values if this client may read them all.
struct Listed {
    range: SealedRange,
    census: Option<Census>,
}

pub fn run(options: &ClientOptions) -> ExitCode {
    let fetched = options.run(|cluster| async move {
        require_store(&cluster.genesis)?;
        let store = Store::new(cluster.client);
        let all = async { Ok((fetch(&store).await?, count_unsealed(&store).await?, overdue_secrets(&store).await?)) };
        all.await.map_err(|error| store_failure(&store, error))
    });
    let ((ranges, listed), unsealed, warnings) = match fetched {
        Ok(fetched) => fetched,
        Err(failure) => return options.format.fail(&failure),
    };
    let held = held_secrets(&options.home, &ranges);
    let sealed: Vec<Value> = listed.iter().map(Listed::json).collect();
    let held_ids: Vec<String> = held.iter().map(SecretId::to_string).collect();
    let needs: BTreeMap<String, u64> = unsealed.iter().map(|(id, count)| (id.to_string(), *count)).collect();
    let output = json!({ "ok": true, "sealed": sealed, "held": held_ids, "unsealed_values": needs, "warnings": warnings });
    options.format.end(Ok((output, ExitCode::Yes)), |_| {
        show(&listed, &held);
        for (id, count) in &unsealed {
            print_text(&format!("{count} value(s) in ranges that are no longer sealed still need the secret {id}."));
        }
        warnings.iter().for_each(|warning| print_warning(warning));
    })
}

async fn fetch(store: &Store) -> Result<(Arc<SealedRanges>, Vec<Listed>), Error> {
    let ranges = store.sealed_ranges().await?;
    let is_operator = require_data_access(store.client()).is_err();
    let mut listed = Vec::new();
    for range in ranges.all() {
        let census = if is_operator { None } else { census_if_allowed(store, range).await? };
        listed.push(Listed { range: range.clone(), census });
    }
    Ok((ranges, listed))
}

/// The number of readable values that need each secret, among the keys that have been unsealed.
async fn count_unsealed(store: &Store) -> Result<BTreeMap<SecretId, u64>, Error> {
    let mut needs = BTreeMap::<SecretId, u64>::new();
    let has_seals = store.client().chain().head().store_version() >= REGISTER_STORE_VERSION;
    if !has_seals || require_data_access(store.client()).is_err() {
        return Ok(needs);
    }
    let mut counted: Vec<Interval> = store.sealed_ranges().await?.all().iter().map(|range| range.keys.clone()).collect();
    for past in past_seals(store).await? {
        let left = KeySet::from_iter([past.keys.clone()]).without(&counted.iter().cloned().collect());
        for keys in left.intervals() {
            counted.push(keys.clone());
            // No secret is current here, so each counts as an older one.
            let part = SealedRange { keys: keys.clone(), secret: SecretId([0; 16]), ..past.clone() };
            let Some(census) = census_if_allowed(store, &part).await? else { continue };
            for (id, count) in census.older_secrets {
                let total = needs.entry(id).or_default();
                *total = total.saturating_add(count);
            }
        }
    }
    Ok(needs)
}

async fn census_if_allowed(store: &Store, range: &SealedRange) -> Result<Option<Census>, Error> {
    match store.census(range).await {
        Err(Error::Store(StoreError::Denied(_))) => Ok(None),
        counted => counted.map(Some),
    }
}

impl Listed {
    fn json(&self) -> Value {
        let counts = self.census.as_ref().map(|Census { current, older_format, older_secrets, further_secrets, plain, .. }| {
            let older_secrets: BTreeMap<String, u64> = older_secrets.iter().map(|(id, count)| (id.to_string(), *count)).collect();
            json!({
                "current": current,
                "older_format": older_format,
                "older_secrets": older_secrets,
                "further_secrets": further_secrets,
                "plain": plain,
            })
        });
        let mut json = sealed_range_json(&self.range);
        if let Some(fields) = json.as_object_mut() {
            fields.insert("values".to_owned(), counts.into());
        }
        json
    }

    /// The numbers of current, older and plain values.
    fn counts(&self) -> [String; 3] {
        let Some(census) = &self.census else { return ["?"; 3].map(str::to_owned) };
        let older = census.older_secrets.values().chain([&census.older_format, &census.further_secrets]).sum();
        [census.current, older, census.plain].map(|count| count.to_string())
    }

    /// Explains the counts.
    fn show_notes(&self, held: &BTreeSet<SecretId>) {
        let keys = &self.range.keys;
        let Some(census) = &self.census else {
            return print_text(&format!("This client may not read all of {keys}, and so cannot count their values."));
        };
        let mut notes = Vec::new();
        for (id, count) in &census.older_secrets {
            let holds = if held.contains(id) { "holds" } else { "does not hold" };
            notes.push((*count, format!("need the older secret {id}, which this home {holds}")));
        }
        notes.push((census.further_secrets, "need further secrets".to_owned()));
        notes.push((census.older_format, "have the current secret in an older format".to_owned()));
        notes.push((census.plain, "are plain".to_owned()));
        notes.retain(|(count, _)| *count > 0);
        if !notes.is_empty() {
            print_text(&format!("`pbft secret reseal` has work left in {keys}:"));
        }
        for (count, note) in notes {
            print_text(&format!("  {count} value(s) {note}"));
        }
    }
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

fn show(listed: &[Listed], held: &BTreeSet<SecretId>) {
    let row = |listed: &Listed| {
        let SealedRange { keys, secret, contact } = &listed.range;
        let is_held = if held.contains(secret) { "yes" } else { "no" };
        let [current, older, plain] = listed.counts();
        [keys.to_string(), secret.to_string(), contact.clone(), is_held.to_owned(), current, older, plain]
    };
    if listed.is_empty() {
        print_text("No range is sealed.");
    } else {
        print_table(&["range", "secret", "contact", "held", "current", "older", "plain"], listed.iter().map(row));
    }
    for one in listed {
        one.show_notes(held);
    }
    for id in held.iter().filter(|id| listed.iter().all(|listed| listed.range.secret != **id)) {
        print_text(&format!(
            "This home also holds the secret {id}, which seals no new values. Older values and backups may need it."
        ));
    }
}
