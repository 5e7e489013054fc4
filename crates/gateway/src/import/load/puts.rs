//! Writes the keys of a load with puts that change no existing key.

use super::outcome::{LoadError, Loaded};
use futures_util::future::try_join_all;
use pbft_client::Client;
use pbft_kv::Retries;
use pbft_message::{Blob, Parameters};
use pbft_services::kv::{
    Action, ActionResult, Command, Condition, Encoding, Entry, Invocation, KeyRange, Login, Operand, Put, Relation, ResponseBody,
    Setback, StoreError, Transaction,
};

/// Bytes reserved in each request for everything other than its operations.
const REQUEST_OVERHEAD: usize = 1024;

/// Packs one operation per entry into requests that respect the cluster's limits on operations and bytes.
pub fn pack_requests(entries: Vec<Entry>, parameters: &Parameters, encoding: Encoding, login: Option<&Login>) -> Vec<Vec<Vec<u8>>> {
    let max_operations = parameters.max_operations;
    let max_bytes = parameters.max_request_bytes.saturating_sub(REQUEST_OVERHEAD);
    let (mut requests, mut bytes) = (vec![Vec::new()], 0_usize);
    for Entry { key, value, .. } in entries {
        let operation = put_if_absent(&key, &value, encoding, login);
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
fn put_if_absent(key: &[u8], value: &[u8], encoding: Encoding, login: Option<&Login>) -> Vec<u8> {
    let conditions = vec![Condition { keys: KeyRange::key(key), relation: Relation::Equal, operand: Operand::Version(0) }];
    let command =
        Command::Transaction(vec![Transaction { conditions, success: vec![Action::Put(Put::new(key, value))], failure: vec![] }]);
    if login.is_some() { Invocation { login: login.cloned(), command }.encode() } else { encoding.encode(&command) }
}

/// Sends the requests, and repeats the operations that find the store busy for as long as some of them run.
pub async fn send(
    client: &Client,
    encoding: Encoding,
    mut requests: Vec<Vec<Vec<u8>>>,
    loaded: &mut Loaded,
) -> Result<(), LoadError> {
    let mut retries = Retries::within(client.timeout());
    loop {
        let sent: usize = requests.iter().map(Vec::len).sum();
        let answers = try_join_all(requests.iter().map(|operations| client.request(operations.clone()))).await;
        for (operations, accepted) in requests.iter_mut().zip(answers.map_err(pbft_kv::Error::Client)?) {
            *operations = count_results(std::mem::take(operations), &accepted.results, encoding, loaded)?;
        }
        requests.retain(|operations| !operations.is_empty());
        match requests.iter().map(Vec::len).sum::<usize>() {
            0 => return Ok(()),
            busy if busy < sent => retries = Retries::within(client.timeout()),
            _ => {}
        }
        if !retries.wait_after(Setback::Busy).await {
            return Err(LoadError::Busy);
        }
    }
}

/// Adds the results to `loaded`. Returns the operations that were refused as busy.
fn count_results(
    operations: Vec<Vec<u8>>,
    results: &[Blob],
    encoding: Encoding,
    loaded: &mut Loaded,
) -> Result<Vec<Vec<u8>>, LoadError> {
    let mut busy = Vec::new();
    for (operation, result) in operations.into_iter().zip(results) {
        match &encoding.decode(result).map(|response| response.body) {
            Ok(ResponseBody::Actions(results)) if let Some(ActionResult::Transaction { succeeded, .. }) = results.first() => {
                let count = if *succeeded { &mut loaded.written } else { &mut loaded.already_there };
                *count = count.saturating_add(1);
            }
            Ok(_) => return Err(LoadError::UnexpectedResult),
            Err(StoreError::Busy) => busy.push(operation),
            Err(error) => return Err(LoadError::Refused(error.to_string())),
        }
    }
    Ok(busy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use pbft_message::{ClientId, SequenceNumber, ServiceParameters};
    use pbft_protocol::service::{Context, Service};
    use pbft_services::kv::KeyValueStore;

    #[test]
    fn a_value_that_only_the_gateway_could_write_is_loaded_once() {
        let limits = ServiceParameters::default();
        let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
        let context = Context { client, time: 0, sequence: SequenceNumber(1), max_result_bytes: 1000 };
        let mut store = KeyValueStore::new(&limits);
        let mut load = |version| {
            store.set_version(version);
            let (encoding, mut loaded) = (Encoding::of_version(version), Loaded::default());
            let put = put_if_absent(b"key", &vec![0; 1_500_000], encoding, None);
            let result = store.execute(&context, &put).into();
            count_results(vec![put], &[result], encoding, &mut loaded).map(|_| (loaded.written, loaded.already_there))
        };
        assert!(matches!(load(1), Err(LoadError::Refused(_))));
        assert_eq!([load(2).unwrap(), load(2).unwrap()], [(1, 0), (0, 1)]);
    }

    #[test]
    fn r19_puts_that_find_the_store_busy_are_kept_for_the_next_request() {
        let limits = ServiceParameters::default();
        let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
        let (mut store, mut loaded) = (KeyValueStore::new(&limits), Loaded::default());
        store.set_version(3);
        let mut operations: Vec<_> =
            (0..1000).map(|key| put_if_absent(format!("{key:4096}").as_bytes(), b"", Encoding::Command, None)).collect();
        operations.push(put_if_absent(&[b'k'; 4096], &vec![0; 1_500_000], Encoding::Command, None));
        for (sequence, is_done) in [(1, false), (2, true)] {
            let context =
                Context { client, time: sequence * 1_000_000, sequence: SequenceNumber(sequence), max_result_bytes: 1000 };
            let results: Vec<_> = operations.iter().map(|operation| store.execute(&context, operation).into()).collect();
            operations = count_results(operations, &results, Encoding::Command, &mut loaded).unwrap();
            assert_eq!(operations.is_empty(), is_done);
        }
        assert_eq!((loaded.written, loaded.already_there), (1001, 0));
    }

    #[test]
    fn a_request_holds_as_many_keys_as_fit_and_none_is_left_out() {
        let parameters = Parameters { max_operations: 3, max_request_bytes: 4096, ..Parameters::default() };
        let entry = |number: u8, bytes| Entry {
            key: Blob::from(vec![number]),
            value: Blob::from(vec![0; bytes]),
            create_revision: 1,
            mod_revision: 1,
            version: 1,
            lease: 0,
        };
        let entries = (0..4).map(|number| entry(number, 10)).chain([entry(4, 2000), entry(5, 2000), entry(6, 10)]).collect();
        let sizes: Vec<usize> = pack_requests(entries, &parameters, Encoding::Command, None).iter().map(Vec::len).collect();
        assert_eq!(sizes, [3, 2, 2]);
    }
}
