//! The listening sockets, their connections, and the routing of their requests.

mod authority;
mod browser;
mod call;
mod config;
mod connections;
mod health;
mod listener;
mod pages;
mod resources;
mod routes;
mod socket;
mod url;

pub use config::{BindError, GatewayConfig};
pub use url::ListenUrl;

use crate::api::Api;
use crate::calls::{Calls, NOT_AUTHENTICATED};
use crate::compaction;
use crate::metrics::Metrics;
use crate::tls::Tls;
use crate::transport::SendBudget;
use crate::watch::Hub;
use call::Shared;
use listener::{Listener, Site};
use pbft_client::Client;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// A gateway whose port is open.
pub struct Gateway {
    /// Those for clients come first.
    listeners: Vec<Listener>,
    config: GatewayConfig,
}

impl Gateway {
    /// Checks the configuration, reads the TLS files and opens the port. Must be called within a tokio runtime.
    pub fn bind(config: GatewayConfig) -> Result<Self, BindError> {
        config.check()?;
        resources::check_open_files()?;
        let tls = config
            .tls
            .clone()
            .map(|files| Tls::load(files, config.client_revocations.clone(), config.requires_tls_1_3))
            .transpose()?
            .map(Arc::new);
        let mut listeners = Vec::new();
        for (urls, serves_calls) in [(config.listen_urls(), true), (config.metrics_urls.clone(), false)] {
            for url in urls {
                let listener = Listener::bind(Site { tls: tls.clone().filter(|_| url.has_tls), url, serves_calls })?;
                tracing::info!(event = "listening", url = %listener.site.url, serves_calls, "listening");
                if serves_calls && tls.is_some() && listener.site.tls.is_none() {
                    tracing::warn!(event = "plain_listener", url = %listener.site.url, "this URL has no TLS, and asks for no certificate");
                }
                listeners.push(listener);
            }
        }
        Ok(Self { listeners, config })
    }

    /// The first URL for clients.
    pub fn url(&self) -> String {
        self.listeners.first().map(|listener| listener.site.url.to_string()).unwrap_or_default()
    }

    /// Serves calls through `client` until `stop` completes. Calls in progress then get a few seconds to finish.
    pub async fn serve(self, client: Client, stop: impl Future<Output = ()>) {
        let stopped = CancellationToken::new();
        tokio::join!(self.serve_until(client, stopped.clone()), async {
            stop.await;
            stopped.cancel();
        });
    }

    /// The box has the server compiled here, with this crate's optimisations, and not in the program that awaits it.
    #[inline(never)]
    fn serve_until(self, client: Client, stop: CancellationToken) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let budgets = resources::budgets(&self.config, client.chain().head().genesis().replica_count());
        let api = Arc::new(Api::new(client, self.config.secret_file.clone(), &budgets));
        let metrics = Arc::new(Metrics::new());
        let shared = Arc::new(Shared {
            hub: Hub::new(api.store().clone(), budgets, metrics.clone()),
            calls: Calls::new(api.store().client().clone(), budgets.idempotency_keys),
            contenders: Semaphore::new(budgets.contenders),
            other_streams: Arc::new(Semaphore::new(budgets.other_streams)),
            keep_alive_streams: Arc::new(Semaphore::new(budgets.keep_alive_streams)),
            request_budget: Arc::new(Semaphore::new(budgets.request_bytes)),
            response_budget: SendBudget::new(budgets.response_bytes, metrics.slow_clients.clone()),
            small_response_budget: SendBudget::new(budgets.small_response_bytes, metrics.slow_clients.clone()),
            stream_budget: SendBudget::new(budgets.watch_response_bytes, metrics.slow_clients.clone()),
            stopping: CancellationToken::new(),
            config: self.config,
            anonymous: Arc::new(api.for_anonymous_callers()),
            api,
            metrics,
        });
        warn_of_refused_calls(&self.listeners, &shared);
        let retention = shared.config.auto_compaction.filter(|_| shared.api.is_store());
        let compaction = retention.map(|retention| compaction::run(shared.api.store().clone(), retention));
        Box::pin(async move {
            let _compacting = compaction.map(|compaction| AbortOnDropHandle::new(tokio::spawn(compaction)));
            connections::serve(self.listeners, budgets.connections, shared, stop.cancelled_owned()).await;
        })
    }
}

/// Tells the operator at the start about each URL at which no call can succeed.
fn warn_of_refused_calls(listeners: &[Listener], shared: &Shared) {
    if shared.api.is_store() || shared.calls.takes_anonymous_calls() {
        return;
    }
    let checks_certificates = shared.config.tls.as_ref().is_some_and(|tls| tls.client_authorities.is_some());
    for Listener { site, .. } in listeners {
        let authenticates = site.is_private_socket() || (site.tls.is_some() && checks_certificates);
        if site.serves_calls && !authenticates {
            tracing::warn!(event = "calls_refused", url = %site.url, "{NOT_AUTHENTICATED}");
        }
    }
}
