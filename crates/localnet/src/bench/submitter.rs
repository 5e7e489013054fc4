//! Submits the benchmark's operations through the client library or through etcd's API.

use super::operations::{Access, Entry, Operations};
use super::workload::Grouping;
use pbft_client::{Client, ClientError};
use pbft_gateway::EtcdClient;
use pbft_message::Blob;
use pbft_services::kv::{ActionResult, Encoding, KeyRange, Range, RangeEnd, ResponseBody};

const PAGE_KEYS: u16 = 1000;
const UNEXPECTED: &str = "UnexpectedResult";

/// One client, and the API through which its workers submit operations.
#[derive(Clone)]
pub enum Submitter {
    /// Requests with a fixed number of operations.
    Requests {
        client: Client,
        operations: usize,
    },
    /// Single operations, which the client library groups into requests.
    Operations(Client),
    Etcd(EtcdClient),
}

impl Submitter {
    pub fn native(client: Client, grouping: Grouping) -> Self {
        match grouping {
            Grouping::Fixed(operations) => Self::Requests { client, operations: operations.get() },
            Grouping::Auto => Self::Operations(client),
        }
    }

    /// Submits `first`, and as many further operations from `source` as a request has. Fails with the name of the error.
    pub async fn submit(&self, first: Access, source: &Operations) -> Result<(), &'static str> {
        let is_valid = match (self, first) {
            (Self::Etcd(etcd), Access::Put(key, value)) => return etcd.put(key, value).await,
            (Self::Etcd(etcd), Access::Get(key)) => Ok(etcd.get(key).await?),
            (Self::Etcd(gateway), Access::Call(operation)) => {
                let calls = source.calls.as_ref().ok_or(UNEXPECTED)?;
                return calls
                    .send_through(gateway, &String::from_utf8_lossy(&operation))
                    .await
                    .and_then(|answer| calls.check(&answer));
            }
            (Self::Requests { client, .. } | Self::Operations(client), Access::Call(operation)) => {
                let answer = client.call(operation).await.map_err(|error| error.name())?;
                return source.calls.as_ref().map_or(Ok(()), |calls| calls.check(&answer));
            }
            (Self::Requests { client, .. } | Self::Operations(client), get @ Access::Get(_)) => {
                read(client, source.encode(get)).await.map(|result| source.is_valid_result(&result))
            }
            (Self::Operations(client), put) => {
                client.operation(source.encode(put)).await.map(|executed| source.is_valid_result(&executed.result))
            }
            (Self::Requests { client, operations }, put) => {
                let all = std::iter::once(put).chain(std::iter::repeat_with(|| source.next())).take(*operations);
                let results =
                    client.request(all.map(|access| source.encode(access)).collect()).await.map(|accepted| accepted.results);
                results.map(|results| results.len() == *operations && results.iter().all(|result| source.is_valid_result(result)))
            }
        };
        is_valid.map_err(|error| error.name())?.then_some(()).ok_or(UNEXPECTED)
    }

    /// The first entries from `start` to before `end`. There are none only if the range is empty.
    pub async fn page(&self, start: &[u8], end: &[u8]) -> Result<Vec<Entry>, String> {
        match self {
            Self::Etcd(etcd) => {
                let pairs = etcd.range(start, end, PAGE_KEYS).await?;
                Ok(pairs.into_iter().map(|(key, value)| Entry { key, value }).collect())
            }
            Self::Requests { client, .. } | Self::Operations(client) => {
                let keys = KeyRange { start: start.into(), end: RangeEnd::before(end) };
                let range = Range { limit: PAGE_KEYS.into(), ..Range::new(keys) }.into();
                // Every version of the store reads this encoding.
                let result = read(client, Encoding::Operation.encode(&range)).await.map_err(|error| error.to_string())?;
                match &Encoding::Operation.decode(&result).map(|response| response.body) {
                    Ok(ResponseBody::Actions(results)) if let [ActionResult::Range(page)] = results.as_slice() => Ok(page
                        .entries
                        .iter()
                        .map(|entry| Entry { key: entry.key.to_vec(), value: entry.value.to_vec() })
                        .collect()),
                    _ => Err("the store refuses to list them".to_owned()),
                }
            }
        }
    }

    /// The same client, with requests of any number of operations.
    pub fn grouping_freely(&self) -> Self {
        if let Self::Requests { client, .. } = self { Self::Operations(client.clone()) } else { self.clone() }
    }
}

/// Unlike [`Client::read`], this works under every protocol version. It needs no mark, because the benchmark's reads never write.
async fn read(client: &Client, operation: Vec<u8>) -> Result<Blob, ClientError> {
    match client.try_read(operation.clone()).await {
        Some(result) => Ok(result),
        None => Ok(client.operation(operation).await?.result),
    }
}
