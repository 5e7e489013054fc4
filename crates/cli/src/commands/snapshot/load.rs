//! `pbft snapshot load`: copies the keys and values in a lost cluster's snapshot into another cluster.

use crate::commands::fetch_options::FetchOptions;
use crate::commands::import::copy_failure;
use crate::commands::kv::{require_data_access, store_failure};
use crate::commands::receipt::Trust;
use futures_util::future::try_join_all;
use pbft_command::client_home::{ClientOptions, Cluster};
use pbft_command::failure::Failure;
use pbft_command::output::{print_stderr, print_text};
use pbft_files::TemporaryDirectory;
use pbft_gateway::import::{CopyCheck, Protection, login_for_copy};
use pbft_kv::{Retries, Store, Waves};
use pbft_message::{Authenticator, Blob, Configuration, Epoch, Genesis, ServiceParameters};
use pbft_process::ExitCode;
use pbft_protocol::execution::saved_hand_offs;
use pbft_protocol::service::{OnDisk, Service};
use pbft_recovery::data::chunk_files;
use pbft_recovery::snapshot::{check_epoch, open};
use pbft_replica::replay_backup;
use pbft_services::kv::{
    Action, ActionResult, Command, Compare, Condition, Entry, Interval, Invocation, KeyRange, KeyValueStore, KvResult, Login,
    Operand, Operation, Put, RangeEnd, Relation, Response, ResponseBody, Setback, Step, StepResult, StoreError, Target,
    Transaction, is_store,
};
use pbft_storage::ChunkFiles;
use serde::Serialize;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

/// Bytes reserved in each request for everything other than its operations.
const REQUEST_OVERHEAD: usize = 1024;
/// The requests that are prepared ahead.
const MAX_WAITING_REQUESTS: usize = 16;

#[derive(clap::Args)]
pub struct Load {
    /// A file or directory written by `pbft snapshot save`, or a repository of `pbft backup`. It may come from any replica.
    file: PathBuf,
    /// The genesis of the lost cluster.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// Refuse a backup that was certified before this epoch. By default, the epochs are refused in which the hand-offs beside the
    /// genesis show more than f replicas' keys to be retired.
    #[arg(long, value_name = "N")]
    min_epoch: Option<u64>,
    /// Load the keys although that loses the register's joint writes, or the authors in an append-only range.
    #[arg(long)]
    without_register: bool,
    /// Load the keys although this cluster lacks the passwords, guards, seals or accounts that protected them.
    #[arg(long)]
    drop_protection: bool,
    /// Leave out the keys that would have ended with a lease, such as locks. Leases are not copied.
    #[arg(long)]
    without_leased_keys: bool,
    #[command(flatten)]
    fetch: FetchOptions,
    #[command(flatten)]
    client: ClientOptions,
}

/// Counts of keys that were written, that already existed, and that were left out.
#[derive(Clone, Copy, Default, Serialize)]
struct Output {
    ok: bool,
    loaded: u64,
    already_there: u64,
    /// Keys that would have ended with their lease. Without it they would never expire, and a lock would be held for ever.
    #[serde(skip_serializing_if = "is_zero")]
    leased: u64,
}

/// The cluster that gets the keys.
struct Destination {
    store: Store,
    login: Option<Login>,
    check: CopyCheck,
    configuration: Arc<Configuration>,
}

const fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Load {
    pub fn run(self) -> ExitCode {
        self.client.format.end(self.load().map(|output| (output, ExitCode::Yes)), show)
    }

    fn load(&self) -> Result<Output, Failure> {
        let trust = Trust::read(Some(&self.genesis), Some(&self.client.home), self.min_epoch)?;
        let lost = trust.known().head().genesis();
        let scratch = TemporaryDirectory::create(&std::env::temp_dir());
        let scratch = scratch.map_err(|error| Failure::io(format!("cannot create a directory in TMPDIR: {error}")))?;
        let store = self.store(&trust, chunk_files(scratch.path())?.as_ref())?;
        if store.has_permanent_records() && !self.without_register {
            let message = "the backup has an append-only range or joint writes, and this command copies neither their authors nor the \
                           register. Use pbft recover, which keeps them, or give --without-register. Nothing was loaded";
            return Err(Failure::new(ExitCode::Refused, "WouldLoseRecords", message));
        }
        self.client.run(|cluster| self.copy(cluster, store, &lost.service))
    }

    async fn copy(&self, cluster: Cluster, mut store: KeyValueStore, lost: &ServiceParameters) -> Result<Output, Failure> {
        if !is_store(&cluster.genesis) {
            return Err(wrong_service(&cluster.genesis.service.name));
        }
        // A change may have lowered the limits of the genesis.
        let chain = cluster.current_chain().await?;
        require_data_access(&cluster.client)?;
        let mut destination = Store::new(cluster.client.clone()).as_stored();
        let login = login_for_copy(&destination).await.map_err(|error| store_failure(&destination, error))?;
        if let Some(login) = &login {
            destination = destination.with_login(login.clone());
        }
        let check = self.check(&mut store, lost, &destination).await?;
        let destination = Destination { store: destination, login, check, configuration: chain.head().clone() };
        let output = put_all(&cluster, store, lost, &destination).await?;
        destination.check.finish().map_err(copy_failure)?;
        Ok(output)
    }

    /// Fails unless the destination would get all keys, and protect them as the lost cluster did.
    async fn check(&self, store: &mut KeyValueStore, lost: &ServiceParameters, destination: &Store) -> Result<CopyCheck, Failure> {
        let failure = |error| store_failure(destination, error);
        let (policy, needs_login) = store.policy_and_logins();
        let protection = Protection::new(policy, &needs_login);
        let mut check =
            CopyCheck::new(destination, protection, Interval::prefix(""), self.drop_protection).await.map_err(failure)?;
        let mut first_leased = None;
        let mut next = Some(Vec::new());
        while let Some(start) = next {
            let (entries, following) = page(store, &start, lost)?;
            next = following;
            let (leased, entries): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| store.will_expire(entry));
            first_leased = first_leased.or(leased.into_iter().next());
            check.inspect(&entries).await.map_err(failure)?;
        }
        check.conclude().map_err(copy_failure)?;
        if let Some(Entry { key, .. }) = first_leased.filter(|_| !self.without_leased_keys) {
            let message = format!(
                "the backup has keys with a lease, such as \"{}\", and this command copies no leases. Use pbft recover, which keeps \
                 them, or give --without-leased-keys. Nothing was loaded",
                key.escape_ascii()
            );
            return Err(Failure::new(ExitCode::Refused, "WouldLoseKeys", message));
        }
        Ok(check)
    }

    /// Verifies the backup, and returns the store as it was after the backup's last batch. Its large chunks go to `files`.
    fn store(&self, trust: &Trust, files: Option<&ChunkFiles>) -> Result<KeyValueStore, Failure> {
        let lost = trust.known().head().genesis();
        if !is_store(lost) {
            return Err(wrong_service(&lost.service.name));
        }
        let backup = self.fetch.local(&self.file, lost.cluster_id(), &std::env::temp_dir())?;
        // The batches must run under the lost cluster's exact limits, or operations that it refused would succeed.
        let file = open(backup.as_ref())?.unpacking_into(files);
        check_epoch(&saved_hand_offs(file.header()), trust.known(), self.min_epoch.map(Epoch))?;
        let authenticator = Authenticator::new(lost.clone()).with_chain(trust.known().clone());
        let replayed = replay_backup(file, KeyValueStore::new(&lost.service), &authenticator);
        let state = replayed.map_err(pbft_recovery::Error::from)?.snapshot();
        let chunks = (0..state.chunk_count()).map(|index| state.handle(index)).collect();
        drop(state);
        let mut store = paging_store(&lost.service);
        store.restore_stored(chunks).map_err(|error| Failure::new(ExitCode::No, "Invalid", error))?;
        Ok(store)
    }
}

/// An empty store with the lost cluster's limits, plus one byte of key length: [`page`] appends a byte to continue after a key.
fn paging_store(lost: &ServiceParameters) -> KeyValueStore {
    KeyValueStore::new(&ServiceParameters { max_key_bytes: lost.max_key_bytes.saturating_add(1), ..lost.clone() })
}

/// Reads one page of entries from `start`. Also returns the start of the next page, if there is one.
fn page(store: &mut KeyValueStore, start: &[u8], lost: &ServiceParameters) -> Result<(Vec<Entry>, Option<Vec<u8>>), Failure> {
    // The lost cluster's limits guarantee that at least one entry fits.
    let range = Operation::range(start, RangeEnd::Last, lost.max_range_entries as u64);
    let (KvResult::Step(StepResult::Range { entries, more, .. }), None) =
        (store.apply(&range, lost.max_result_bytes), store.storage_failure())
    else {
        return Err(Failure::new(ExitCode::No, "Invalid", "the snapshot's state cannot be read completely"));
    };
    let next = entries.last().filter(|_| more).map(|last| [&last.key[..], &[0]].concat());
    Ok((entries, next))
}

fn wrong_service(name: &str) -> Failure {
    let message = format!("{name:?} is not the key-value store (kv): its state cannot be loaded key by key");
    Failure::new(ExitCode::Configuration, "WrongService", message)
}

/// Writes every key that does not exist yet, so the command can be repeated and never overwrites newer data.
async fn put_all(
    cluster: &Cluster,
    mut store: KeyValueStore,
    lost: &ServiceParameters,
    destination: &Destination,
) -> Result<Output, Failure> {
    let Destination { login, check, configuration, .. } = destination;
    let failure = |error| store_failure(&destination.store, error);
    let mut output = Output { ok: true, ..Output::default() };
    let mut next = Some(Vec::new());
    let mut waves = Waves::new(&cluster.client);
    let mut waiting = VecDeque::new();
    loop {
        while let Some(start) = next.take_if(|_| waiting.len() < MAX_WAITING_REQUESTS && weight_of_all(&waiting) < Waves::MAX_BYTES)
        {
            let (entries, following) = page(&mut store, &start, lost)?;
            next = following;
            let (leased, mut entries): (Vec<_>, Vec<_>) = entries.into_iter().partition(|entry| store.will_expire(entry));
            output.leased = output.leased.saturating_add(leased.len() as u64);
            let copied = check.remove_copied(&mut entries).await.map_err(failure)?;
            output.already_there = output.already_there.saturating_add(copied);
            destination.store.seal_entries(&mut entries).await.map_err(failure)?;
            waiting.extend(pack_requests(entries, configuration.amended(), configuration.service_version(), login.as_ref()));
        }
        let Some(wave) = waves.take(&mut waiting, |request| weight(request)) else { return Ok(output) };
        put(cluster, wave, &mut output).await.map_err(|failure| Failure {
            message: format!(
                "{failure}; at least {} keys were loaded and stay, and it is safe to repeat this command",
                output.loaded
            ),
            ..failure
        })?;
        print_stderr(&format!("pbft: {} keys processed", output.loaded.saturating_add(output.already_there)));
    }
}

fn weight(request: &[Vec<u8>]) -> usize {
    request.iter().map(Vec::len).sum()
}

fn weight_of_all(requests: &VecDeque<Vec<Vec<u8>>>) -> usize {
    requests.iter().map(|request| weight(request)).sum()
}

/// Packs one operation per entry into requests that respect the cluster's limits on operations and bytes.
fn pack_requests(entries: Vec<Entry>, genesis: &Genesis, store_version: u32, login: Option<&Login>) -> Vec<Vec<Vec<u8>>> {
    let (max_operations, max_bytes) =
        (genesis.parameters.max_operations, genesis.parameters.max_request_bytes.saturating_sub(REQUEST_OVERHEAD));
    let (mut requests, mut bytes) = (vec![Vec::new()], 0_usize);
    for Entry { key, value, .. } in entries {
        let operation = put_if_absent(&key, &value, store_version, login);
        let size = operation.len().saturating_add(8);
        bytes = bytes.saturating_add(size);
        match requests.last_mut().filter(|last| last.is_empty() || (bytes <= max_bytes && last.len() < max_operations)) {
            Some(last) => last.push(operation),
            None => {
                bytes = size;
                requests.push(vec![operation]);
            }
        }
    }
    requests.retain(|request| !request.is_empty());
    requests
}

/// Uses a transaction because compare-and-swap returns the existing value, and many of those could exceed the reply limit.
fn put_if_absent(key: &[u8], value: &[u8], store_version: u32, login: Option<&Login>) -> Vec<u8> {
    if store_version == 1 {
        let compare = vec![Compare::new(key, Relation::Equal, Target::Version(0))];
        return Operation::Transaction { compare, success: vec![Step::put(key, value)], failure: vec![] }.encode();
    }
    let conditions = vec![Condition { keys: KeyRange::key(key), relation: Relation::Equal, operand: Operand::Version(0) }];
    let command =
        Command::Transaction(vec![Transaction { conditions, success: vec![Action::Put(Put::new(key, value))], failure: vec![] }]);
    Invocation { login: login.cloned(), command }.encode()
}

/// Sends the requests, and repeats the operations that find the store busy for as long as some of them run.
async fn put(cluster: &Cluster, mut requests: Vec<Vec<Vec<u8>>>, output: &mut Output) -> Result<(), Failure> {
    let mut retries = Retries::within(cluster.timeout);
    loop {
        let sent: usize = requests.iter().map(Vec::len).sum();
        let answers = try_join_all(requests.iter().map(|operations| cluster.client.request(operations.clone()))).await;
        for (operations, accepted) in requests.iter_mut().zip(answers.map_err(|error| cluster.failure(&error))?) {
            *operations = count_results(std::mem::take(operations), &accepted.results, output)?;
        }
        requests.retain(|operations| !operations.is_empty());
        match requests.iter().map(Vec::len).sum::<usize>() {
            0 => return Ok(()),
            busy if busy < sent => retries = Retries::within(cluster.timeout),
            _ => {}
        }
        if !retries.wait_after(Setback::Busy).await {
            return Err(Failure::new(ExitCode::Refused, "Busy", StoreError::Busy));
        }
    }
}

/// Adds the results to `output`. Returns the operations that were refused as busy.
fn count_results(operations: Vec<Vec<u8>>, results: &[Blob], output: &mut Output) -> Result<Vec<Vec<u8>>, Failure> {
    let mut busy = Vec::new();
    for (operation, result) in operations.into_iter().zip(results) {
        if is_busy(result) {
            busy.push(operation);
        } else {
            let count = if was_written(result)? { &mut output.loaded } else { &mut output.already_there };
            *count = count.saturating_add(1);
        }
    }
    Ok(busy)
}

fn is_busy(result: &[u8]) -> bool {
    matches!(KvResult::decode(result), Ok(KvResult::Error(error)) if error.is_busy())
        || Response::decode(result) == Err(StoreError::Busy)
}

/// Reads the result of either form of [`put_if_absent`].
fn was_written(result: &[u8]) -> Result<bool, Failure> {
    let refused = |reason: String| Err(Failure::new(ExitCode::Refused, "Refused", reason));
    match (KvResult::decode(result), Response::decode(result)) {
        (Ok(KvResult::Transaction { succeeded, .. }), _) => Ok(succeeded),
        (Ok(KvResult::Error(error)), _) => refused(error.to_string()),
        (_, Ok(Response { body: ResponseBody::Actions(results), .. })) => {
            Ok(matches!(results.first(), Some(ActionResult::Transaction { succeeded: true, .. })))
        }
        (_, Err(error)) => refused(error.to_string()),
        _ => Err(Failure::new(ExitCode::Refused, "UnexpectedResult", "the cluster's result does not match the operation")),
    }
}

fn show(output: &Output) {
    let Output { loaded, already_there, .. } = output;
    print_text(&format!("{loaded} keys were loaded; {already_there} already existed and were left unchanged"));
    print_text(
        "Their revisions are new, and may repeat those of the old cluster. If fencing tokens matter, use pbft recover instead.",
    );
    if output.leased > 0 {
        print_text(&format!("{} keys were left out, because they were attached to leases", output.leased));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use pbft_message::{ClientId, Parameters, SequenceNumber};
    use pbft_protocol::service::{Context, Service};

    #[test]
    fn keys_of_maximum_length_are_read_page_by_page() {
        let lost = ServiceParameters { max_key_bytes: 2, max_range_entries: 1, ..ServiceParameters::default() };
        let mut store = paging_store(&lost);
        for key in ["aa", "bb", "cc"] {
            store.apply(&Operation::put(key, "value"), lost.max_result_bytes);
        }
        let (mut keys, mut next) = (Vec::new(), Some(Vec::new()));
        while let Some(start) = next {
            let (entries, following) = page(&mut store, &start, &lost).unwrap();
            keys.extend(entries.into_iter().map(|entry| entry.key));
            next = following;
        }
        assert_eq!(keys, ["aa", "bb", "cc"].map(|key| Blob::from(key.as_bytes())));
    }

    #[test]
    fn a_value_that_only_the_gateway_could_write_is_loaded_once() {
        let limits = ServiceParameters::default();
        let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
        let context = Context { client, time: 0, sequence: SequenceNumber(1), max_result_bytes: 1000 };
        let (mut store, put) = (KeyValueStore::new(&limits), |version| put_if_absent(b"key", &vec![0; 1_500_000], version, None));
        assert_eq!(was_written(&store.execute(&context, &put(1))).map_err(|failure| failure.code), Err("Refused"));
        store.set_version(2);
        assert_eq!([(); 2].map(|()| was_written(&store.execute(&context, &put(2)))), [Ok(true), Ok(false)]);
    }

    #[test]
    fn r19_puts_that_find_the_store_busy_are_kept_for_the_next_request() {
        let limits = ServiceParameters::default();
        let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
        let (mut store, mut output) = (KeyValueStore::new(&limits), Output::default());
        store.set_version(3);
        let mut operations: Vec<_> = (0..1000).map(|key| put_if_absent(format!("{key:4096}").as_bytes(), b"", 3, None)).collect();
        operations.push(put_if_absent(&[b'k'; 4096], &vec![0; 1_500_000], 3, None));
        for (sequence, is_done) in [(1, false), (2, true)] {
            let context =
                Context { client, time: sequence * 1_000_000, sequence: SequenceNumber(sequence), max_result_bytes: 1000 };
            let results: Vec<_> = operations.iter().map(|operation| store.execute(&context, operation).into()).collect();
            operations = count_results(operations, &results, &mut output).unwrap();
            assert_eq!(operations.is_empty(), is_done);
        }
        assert_eq!((output.loaded, output.already_there), (1001, 0));
    }

    #[test]
    fn a_request_holds_as_many_keys_as_fit_and_none_is_left_out() {
        let mut genesis = pbft_diagnosis::doctor::fixture::healthy().genesis.as_ref().clone();
        genesis.parameters = Parameters { max_operations: 3, max_request_bytes: 4096, ..Parameters::default() };
        let entry = |number: u8, bytes| Entry {
            key: Blob::from(vec![number]),
            value: Blob::from(vec![0; bytes]),
            create_revision: 1,
            mod_revision: 1,
            version: 1,
            lease: 0,
        };
        let entries = (0..4).map(|number| entry(number, 10)).chain([entry(4, 2000), entry(5, 2000), entry(6, 10)]).collect();
        let sizes: Vec<usize> = pack_requests(entries, &genesis, 4, None).iter().map(Vec::len).collect();
        assert_eq!(sizes, [3, 2, 2]);
    }
}
