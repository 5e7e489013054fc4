//! The listening socket, its connections, and the routing of their requests.

mod browser;
mod call;
mod config;
mod connections;
mod health;
mod pages;
mod routes;
mod socket;

pub use config::{BindError, GatewayConfig};

use crate::api::Api;
use crate::limits::{
    MAX_CONTENDERS, MAX_STREAMS, REQUEST_BUDGET_BYTES, RESPONSE_BUDGET_BYTES, SMALL_RESPONSE_BUDGET_BYTES, STREAM_BUDGET_BYTES,
};
use crate::metrics::Metrics;
use crate::tls::Tls;
use crate::transport::SendBudget;
use crate::watch::Hub;
use call::Shared;
use pbft_client::Client;
use std::pin::Pin;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// A gateway whose port is open.
pub struct Gateway {
    listener: TcpListener,
    tls: Option<Arc<Tls>>,
    config: GatewayConfig,
}

impl Gateway {
    /// Checks the configuration, reads the TLS files and opens the port. Must be called within a tokio runtime.
    pub fn bind(mut config: GatewayConfig) -> Result<Self, BindError> {
        config.check()?;
        let tls = config.tls.clone().map(|files| Tls::load(files, config.client_revocations.clone())).transpose()?.map(Arc::new);
        let failed = |source| BindError::Listen { address: config.listen, source };
        let listener = socket::listen(config.listen).map_err(failed)?;
        config.listen = listener.local_addr().map_err(failed)?;
        Ok(Self { listener, tls, config })
    }

    /// The URL of the open port.
    pub fn url(&self) -> String {
        self.config.url(self.config.listen)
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
        let (api, metrics) = (Arc::new(Api::new(client, self.config.secret_file.clone())), Arc::new(Metrics::new()));
        let shared = Arc::new(Shared {
            hub: Hub::new(api.store().clone(), metrics.clone()),
            contenders: Semaphore::new(MAX_CONTENDERS),
            other_streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            keep_alive_streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            request_budget: Arc::new(Semaphore::new(REQUEST_BUDGET_BYTES)),
            response_budget: SendBudget::new(RESPONSE_BUDGET_BYTES, metrics.slow_clients.clone()),
            small_response_budget: SendBudget::new(SMALL_RESPONSE_BUDGET_BYTES, metrics.slow_clients.clone()),
            stream_budget: SendBudget::new(STREAM_BUDGET_BYTES, metrics.slow_clients.clone()),
            stopping: CancellationToken::new(),
            config: self.config,
            api,
            metrics,
        });
        Box::pin(connections::serve(self.listener, self.tls, shared, stop.cancelled_owned()))
    }
}
