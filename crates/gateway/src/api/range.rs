//! etcd's Range and RangeStream, for ranges of any size.

use super::responses::{key_value, signed};
use super::{Api, requests, turn};
use crate::errors::{EtcdError, gateway_error, to_status};
use crate::limits::{DOWNLOAD_STALL_TIMEOUT, SMALL_MESSAGE_BYTES};
use crate::proto::{RangeRequest, RangeResponse, RangeStreamResponse};
use crate::transport::{Encoded, Encoding, Inbound, Outbound, RangeSpool, SendBudget};
use pbft_kv::{Error, Pages};
use pbft_services::kv::{Range, RangeEnd, RangeResult, StoreError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, SemaphorePermit};
use tokio::time::timeout;
use tonic::{Code, Status};

/// The number of times that a read of the current revision starts, if compactions keep overtaking it.
const ATTEMPTS: usize = 4;

impl Api {
    /// Reads a range. A large response is returned only once `budget` has room for it.
    pub async fn range(&self, request: RangeRequest, encoding: Encoding, budget: &SendBudget) -> Result<Encoded, Status> {
        match self.read_range(&request, encoding).await? {
            // Thousands of calls may have to wait, so this one drops its response, and reads again in its turn.
            Encoded::Whole(bytes) if bytes.len() > SMALL_MESSAGE_BYTES && budget.is_crowded() => {}
            response => return Ok(response),
        }
        let _turn = turn(&self.common.waiting_pages).await?;
        let response = self.read_range(&request, encoding).await?;
        drop(budget.wait_for_memory().await);
        Ok(response)
    }

    async fn read_range(&self, request: &RangeRequest, encoding: Encoding) -> Result<Encoded, Status> {
        let range = requests::range(request)?;
        let mut pages = self.pages(range.clone());
        // Only a sort needs a turn here. The client fetches only a few first pages at once, and small ranges must not wait for large ones.
        let unsorted = pages.first_unless_sorting().await.map_err(|error| first_page_status(error, &range))?;
        let sort_turn = if unsorted.is_none() { Some(turn(&self.common.sorts).await?) } else { None };
        let first = match unsorted {
            Some(first) => first,
            None => first_page(&mut pages, &range).await?,
        };
        if first.is_partial {
            // The box keeps the future of a simple get small.
            return Box::pin(self.large_range(range, (first, pages), sort_turn, encoding)).await;
        }
        encoding.encode(&self.part(first)).map(Encoded::Whole)
    }

    async fn large_range(
        &self,
        range: Range,
        begun: (RangeResult, Pages),
        sort_turn: Option<SemaphorePermit<'_>>,
        encoding: Encoding,
    ) -> Result<Encoded, Status> {
        let mut begun = Some(begun);
        for _ in 0..ATTEMPTS {
            let permit = match self.common.large_ranges.clone().try_acquire_owned() {
                Ok(permit) => permit,
                Err(_) => {
                    // Wait without holding a page, then start again. A sort is too costly to repeat, and its turn bounds the memory.
                    if sort_turn.is_none() {
                        begun = None;
                    }
                    self.common.large_ranges.clone().acquire_owned().await.map_err(|_| EtcdError::Stopped)?
                }
            };
            let (first, pages) = match begun.take() {
                Some(begun) => begun,
                None => {
                    let mut pages = self.pages(range.clone());
                    (first_page(&mut pages, &range).await?, pages)
                }
            };
            if let Some(spool) = self.collect(first, pages, encoding, permit).await? {
                return Ok(Encoded::Spooled(spool));
            }
            if range.revision > 0 {
                return Err(EtcdError::Compacted.into());
            }
        }
        Err(overtaken())
    }

    /// Joins a range's pages. Returns `None` if their revision is compacted in between.
    async fn collect(
        &self,
        mut page: RangeResult,
        mut pages: Pages,
        encoding: Encoding,
        permit: OwnedSemaphorePermit,
    ) -> Result<Option<RangeSpool>, Status> {
        let mut spool = RangeSpool::new(encoding, self.common.spool_memory.clone(), permit);
        loop {
            // The next page is on its way while this one is encoded.
            let (next, pushed) = tokio::join!(biased; pages.next(), spool.push(self.part(page)));
            pushed?;
            page = match next {
                Ok(Some(next)) => next,
                Ok(None) => return Ok(Some(spool)),
                Err(Error::Store(StoreError::Compacted { .. })) => return Ok(None),
                Err(error) => return Err(to_status(error)),
            };
        }
    }

    pub async fn range_stream(self: Arc<Self>, mut inbound: Inbound, outbound: Outbound) -> Result<(), Status> {
        let range = requests::range(&inbound.only().await?)?;
        inbound.discard_during(self.send_pages(range, &outbound)).await
    }

    async fn send_pages(&self, range: Range, outbound: &Outbound) -> Result<(), Status> {
        let buffers = &self.common.buffering_streams;
        let buffer = if may_sort_here(&range) { Some(turn(buffers).await?) } else { buffers.try_acquire().ok() };
        let mut pages = self.pages(range);
        if buffer.is_none() {
            pages.stop_reading_ahead();
        }
        loop {
            // Others may be waiting for the buffer.
            let patience = if buffer.is_some() { DOWNLOAD_STALL_TIMEOUT } else { Duration::MAX };
            let ready = timeout(patience, outbound.ready()).await;
            ready.map_err(|_| gateway_error(Code::DeadlineExceeded, "the client has stopped reading the range"))??;
            let _permit = turn(&self.common.waiting_pages).await?;
            let Some(page) = pages.next().await.map_err(to_status)? else { return Ok(()) };
            outbound.send(&RangeStreamResponse { range_response: Some(self.part(page)) }).await?;
        }
    }

    fn pages(&self, range: Range) -> Pages {
        let mut pages = self.store.pages(range);
        pages.limit_sort_memory(self.sort_bytes());
        pages
    }

    /// A part of the response. Only the last has the header, the count and `more`.
    fn part(&self, page: RangeResult) -> RangeResponse {
        let kvs = page.entries.into_iter().map(key_value).collect();
        if page.is_partial {
            return RangeResponse { kvs, ..RangeResponse::default() };
        }
        RangeResponse { header: self.header(page.revision), kvs, count: signed(page.count), more: page.more }
    }
}

/// Whether the gateway may have to hold many entries in order to sort them. Locks and elections ask for only one.
fn may_sort_here(range: &Range) -> bool {
    range.sort.is_some() && range.keys.end != RangeEnd::Start && range.limit != 1
}

async fn first_page(pages: &mut Pages, range: &Range) -> Result<RangeResult, Status> {
    pages.next().await.map(Option::unwrap_or_default).map_err(|error| first_page_status(error, range))
}

fn first_page_status(error: Error, range: &Range) -> Status {
    match error {
        Error::Store(StoreError::Compacted { .. }) if range.revision == 0 => overtaken(),
        error => to_status(error),
    }
}

fn overtaken() -> Status {
    gateway_error(Code::Unavailable, "the history was compacted each time before the whole range was read")
}
