//! Copies the keys and values of a lost cluster's store into another cluster.

mod outcome;
mod pages;
mod puts;

pub use outcome::{LoadError, Loaded};

use super::check::{CopyCheck, login_for_copy};
use pages::LostStore;
use pbft_client::Client;
use pbft_kv::{Store, Waves};
use pbft_message::{Configuration, ServiceParameters};
use pbft_services::kv::{Encoding, Entry, Interval, KeyValueStore, Login};
use puts::{pack_requests, send};
use std::collections::VecDeque;

/// The requests that are prepared ahead.
const MAX_WAITING_REQUESTS: usize = 16;

/// The losses that a load may accept.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadOptions {
    /// Whether the destination may lack the lost store's guards, seals, accounts and passwords.
    pub drop_protection: bool,
    /// Whether the register's joint writes, and the authors in an append-only range, may be lost.
    pub without_register: bool,
    /// Whether the keys that would have ended with a lease may be left out.
    pub without_leased_keys: bool,
}

/// The keys of a lost cluster, ready to be copied.
pub struct Load {
    source: LostStore,
    options: LoadOptions,
}

/// The cluster that gets the keys.
struct Destination<'a> {
    store: Store,
    login: Option<Login>,
    check: CopyCheck,
    configuration: &'a Configuration,
}

impl Load {
    /// Prepares to copy `lost`, whose cluster had these `limits`. This needs no network.
    pub fn new(lost: KeyValueStore, limits: &ServiceParameters, options: LoadOptions) -> Result<Self, LoadError> {
        let source = LostStore::new(lost, limits)?;
        if source.has_permanent_records() && !options.without_register {
            return Err(LoadError::WouldLoseRecords);
        }
        Ok(Self { source, options })
    }

    /// Writes every key that does not exist yet, so a load can be repeated and never overwrites newer data.
    ///
    /// `configuration` is the destination's current one, whose limits the requests keep. `progress` is called after each wave of them.
    pub async fn run(
        mut self,
        client: &Client,
        configuration: &Configuration,
        progress: impl FnMut(&Loaded),
    ) -> Result<Loaded, LoadError> {
        let mut store = Store::new(client.clone()).as_stored();
        let login = login_for_copy(&store).await?;
        if let Some(login) = &login {
            store = store.with_login(login.clone());
        }
        let check = self.check(&store).await?;
        let destination = Destination { store, login, check, configuration };
        let loaded = self.put_all(&destination, progress).await?;
        destination.check.finish()?;
        Ok(loaded)
    }

    /// Fails unless the destination would get all keys, and protect them as the lost cluster did.
    async fn check(&mut self, destination: &Store) -> Result<CopyCheck, LoadError> {
        let protection = self.source.protection();
        let mut check = CopyCheck::new(destination, protection, Interval::prefix(""), self.options.drop_protection).await?;
        let mut first_leased = None;
        let mut next = Some(Vec::new());
        while let Some(start) = next {
            let page = self.source.page(&start)?;
            next = page.next;
            first_leased = first_leased.or(page.leased.into_iter().next());
            check.inspect(&page.lasting).await?;
        }
        check.conclude()?;
        if let Some(Entry { key, .. }) = first_leased.filter(|_| !self.options.without_leased_keys) {
            return Err(LoadError::WouldLoseKeys(key.escape_ascii().to_string()));
        }
        Ok(check)
    }

    async fn put_all(&mut self, destination: &Destination<'_>, mut progress: impl FnMut(&Loaded)) -> Result<Loaded, LoadError> {
        let Destination { store, login, check, configuration } = destination;
        let parameters = &configuration.amended().parameters;
        let encoding = Encoding::of_version(configuration.store_version());
        let mut loaded = Loaded::default();
        let mut next = Some(Vec::new());
        let mut waves = Waves::new(store.client());
        let mut waiting = VecDeque::new();
        loop {
            while let Some(start) = next.take_if(|_| has_room(&waiting)) {
                let page = self.source.page(&start)?;
                next = page.next;
                loaded.leased = loaded.leased.saturating_add(page.leased.len() as u64);
                let mut entries = page.lasting;
                let copied = check.remove_copied(&mut entries).await?;
                loaded.already_there = loaded.already_there.saturating_add(copied);
                store.seal_entries(&mut entries).await?;
                waiting.extend(pack_requests(entries, parameters, encoding, login.as_ref()));
            }
            let Some(wave) = waves.take(&mut waiting, |request| weight(request)) else { return Ok(loaded) };
            if let Err(cause) = send(store.client(), encoding, wave, &mut loaded).await {
                return Err(LoadError::Interrupted { written: loaded.written, cause: Box::new(cause) });
            }
            progress(&loaded);
        }
    }
}

fn weight(request: &[Vec<u8>]) -> usize {
    request.iter().map(Vec::len).sum()
}

fn has_room(waiting: &VecDeque<Vec<Vec<u8>>>) -> bool {
    let bytes: usize = waiting.iter().map(|request| weight(request)).sum();
    waiting.len() < MAX_WAITING_REQUESTS && bytes < Waves::MAX_BYTES
}
