//! The forms of `pbft get` that list entries, as etcdctl does.

use super::connection::{StoreOptions, with_store};
use super::printer::Printer;
use super::stream::Lines;
use super::text::EntryJson;
use clap::ValueEnum;
use pbft_kv::{Error, Store};
use pbft_os::command::failure::Failure;
use pbft_services::kv::{KeyRange, Range, RangeResult, SecretId, Sort, SortField};
use serde_json::{Value, json};

/// The options that make `get` print a listing.
#[derive(Default, PartialEq, Eq, clap::Args)]
pub struct Listing {
    /// Maximum number of entries; 0 lists all.
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
    /// Print only the keys.
    #[arg(long, conflicts_with_all = ["count_only", "print_value_only"])]
    keys_only: bool,
    /// Print only the number of keys.
    #[arg(long, conflicts_with = "print_value_only")]
    count_only: bool,
    /// Print only the values.
    #[arg(long)]
    print_value_only: bool,
    /// Sort by this field instead of the key.
    #[arg(long, value_name = "FIELD", value_enum, ignore_case = true)]
    sort_by: Option<SortBy>,
    /// The direction of the order.
    #[arg(long, value_enum, ignore_case = true)]
    order: Option<Order>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum SortBy {
    Key,
    Version,
    Create,
    Modify,
    Value,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Order {
    Ascend,
    Descend,
}

impl Listing {
    /// Whether any of the options was given.
    pub fn is_requested(&self) -> bool {
        *self != Self::default()
    }

    /// Reads `keys` at `revision` and prints them page by page, so that a listing of any size needs the memory of one page.
    /// Returns the fields that end the JSON document.
    pub fn print(
        &self,
        options: &StoreOptions,
        keys: KeyRange,
        revision: u64,
        as_stored: bool,
        printer: &mut Printer,
    ) -> Result<Value, Failure> {
        let Self { keys_only, count_only, .. } = *self;
        let range =
            Range { revision, limit: self.limit.unwrap_or(0), sort: self.sort(), keys_only, count_only, ..Range::new(keys) };
        with_store(options, async |store| {
            if !printer.is_json() {
                return self.print_text(store, range, as_stored).await.map(|()| Value::Null);
            }
            let store = if as_stored { store.as_stored() } else { store.clone() };
            self.print_json(&store, range, printer).await
        })
    }

    fn sort(&self) -> Option<Sort> {
        let field = match self.sort_by {
            None | Some(SortBy::Key) => SortField::Key,
            Some(SortBy::Version) => SortField::Version,
            Some(SortBy::Create) => SortField::CreateRevision,
            Some(SortBy::Modify) => SortField::ModRevision,
            Some(SortBy::Value) => SortField::Value,
        };
        let descending = self.order == Some(Order::Descend);
        (descending || field != SortField::Key).then_some(Sort { field, descending })
    }

    /// After a sealed value that does not open, it still prints the readable entries, and then fails.
    async fn print_text(&self, store: &Store, range: Range, as_stored: bool) -> Result<(), Error> {
        let keys = range.keys.clone();
        let mut pages = store.as_stored().pages(range);
        let mut first_failure = None;
        while let Some(mut page) = pages.next().await? {
            if !as_stored && let Err(error) = store.open_entries(&keys, &mut page.entries).await {
                page.entries.retain(|entry| SecretId::of_value(&entry.value).is_none());
                first_failure.get_or_insert(error);
            }
            let mut lines = Lines::new();
            if self.count_only {
                lines.text(&page.count.to_string());
            }
            for entry in &page.entries {
                match (self.keys_only, self.print_value_only) {
                    (true, _) => lines.key(&entry.key),
                    (_, true) => lines.value(&entry.value),
                    _ => lines.entry(entry),
                }
            }
            if !lines.send().await {
                break;
            }
        }
        first_failure.map_or(Ok(()), Err)
    }

    async fn print_json(&self, store: &Store, range: Range, printer: &mut Printer) -> Result<Value, Error> {
        let mut pages = store.pages(range);
        let mut last = RangeResult::default();
        while printer.send().await
            && let Some(page) = pages.next().await?
        {
            for entry in page.entries.iter().map(EntryJson::from) {
                printer.item(&if self.keys_only { entry.without_value() } else { entry });
            }
            last = page;
        }
        Ok(json!({ "ok": true, "count": last.count, "more": last.more, "revision": last.revision }))
    }
}
