//! Queries the replicas while a stream is open, and publishes the cluster's state, throughput and changes.

mod evidence;
mod state;
mod supervisor;
mod throughput;

pub use state::never_votes;
pub use supervisor::{KnownStrategy, Local, LocalReplica, ProcessState, Supervisor};

use super::hub::Hub;
use super::{now, shorten};
use evidence::Proofs;
use pbft_admin::ceremony::Names;
use pbft_admin::diagnosis::doctor::{Diagnosis, Finding, diagnose};
use pbft_admin::diagnosis::observer::{Observer, Reports};
use pbft_client::Client;
use pbft_message::{Chain, Epoch, View};
use serde_json::json;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use throughput::{Throughput, vouched};
use tokio::time::sleep;

/// Interval between queries for reports, and between state lines.
const INTERVAL: Duration = Duration::from_millis(250);
/// Every fourth query gives a sample.
const MIN_SAMPLE_INTERVAL: Duration = Duration::from_millis(875);
/// A replica that misses a query keeps its last report for this long.
const REPORT_LIFETIME: Duration = Duration::from_millis(900);
/// Without a quorum, the page shows the last reports for at most this long.
const MAX_REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum time allowed for the queries of a diagnosis.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(1);
/// Evidence is fetched when the replicas' counts change, and again after this time.
const EVIDENCE_INTERVAL: Duration = Duration::from_secs(5);
const EVIDENCE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Watches a cluster as one of its clients.
pub struct Monitor<'a> {
    pub hub: &'a Hub,
    pub client: Client,
    /// The addresses of the genesis's replicas.
    pub addresses: Vec<String>,
    pub names: Names,
    /// Time allowed for a quorum's reports.
    pub timeout: Duration,
    /// `None` for a real cluster.
    pub supervisor: Option<Supervisor<'a>>,
}

/// The results of the latest queries.
#[derive(Default)]
struct Latest {
    /// The reports and their epoch. `None` until the first query ends.
    reports: Option<(Chain, Reports)>,
    findings: Vec<Finding>,
}

#[derive(Default)]
struct AnnouncedViews {
    /// The highest view that f + 1 replicas have reported.
    entered: Option<(Epoch, View)>,
    /// Whether a view change has been announced since.
    is_changing: bool,
}

impl Monitor<'_> {
    /// Never returns.
    pub async fn run(&self) {
        let proofs = RefCell::default();
        let watch = || async {
            let latest = RefCell::default();
            tokio::join!(self.poll(&latest), self.diagnose(&latest), self.fetch_evidence(&latest, &proofs), async {
                loop {
                    sleep(INTERVAL).await;
                    self.publish_state(&latest.borrow(), &mut proofs.borrow_mut());
                }
            });
        };
        self.hub.while_watched(watch).await;
    }

    fn publish_state(&self, latest: &Latest, proofs: &mut Proofs) {
        let Some((chain, reports)) = &latest.reports else { return };
        if let Some(supervisor) = self.supervisor {
            proofs.learn_recipients(supervisor.recipients);
        }
        let local = self.supervisor.map(|supervisor| (supervisor.local)(chain));
        let mut findings = latest.findings.clone();
        if self.client.is_locked_out() {
            // The replicas may well be healthy.
            let message = "this page's client is not accepted by the cluster, so the state of the replicas is unknown";
            let action = "The client may be suspended or revoked: run pbft doctor with its home, or use another home";
            findings = vec![Finding::critical("RefusesClient", None, message, action)];
        }
        // A diagnosis waits for the missing replicas, and the page must not look healthy meanwhile.
        let replicas = chain.head().amended().replica_count();
        if reports.len() < replicas && Diagnosis::new(findings.clone()).ok {
            let message = format!("only {} of {replicas} replicas answer", reports.len());
            findings.insert(0, Finding::warning("Unreachable", None, message, "The diagnosis is under way"));
        }
        let names = self.names.following(chain);
        self.hub.publish(&state::line(chain, reports, &self.addresses, &names, &findings, proofs, local.as_ref()));
    }

    async fn poll(&self, latest: &RefCell<Latest>) {
        let (mut heard, mut throughput, mut sampled) = (BTreeMap::new(), Throughput::default(), Instant::now());
        let mut announced = AnnouncedViews::default();
        loop {
            let pause = sleep(INTERVAL);
            let answers = self.client.prompt_reports(self.timeout.min(MAX_REPORT_TIMEOUT)).await;
            let fresh: Reports = answers.into_iter().filter_map(|(id, report)| Some((id, report?))).collect();
            let (chain, time) = (self.client.chain(), Instant::now());
            let mut reports = match latest.borrow_mut().reports.take() {
                Some((earlier, _)) if earlier.epoch() != chain.epoch() => self.announce_epoch(&chain),
                Some((_, reports)) => reports,
                None => Reports::new(),
            };
            if self.supervisor.is_none() {
                self.announce_views(&chain, &reports, &fresh, &mut announced);
            }
            let f = chain.head().amended().max_faulty();
            let rates = throughput.measure(time, &fresh, f);
            if let Some(supervisor) = self.supervisor {
                (supervisor.set_rate)(rates.batches, vouched(fresh.values().map(|report| report.executed.0), f).unwrap_or(0));
            }
            if time.duration_since(sampled) >= MIN_SAMPLE_INTERVAL {
                sampled = time;
                self.publish_sample(rates.requests);
            }
            heard.extend(fresh.keys().map(|id| (*id, time)));
            reports.extend(fresh);
            reports.retain(|id, _| heard.get(id).is_some_and(|heard| time.duration_since(*heard) < REPORT_LIFETIME));
            latest.borrow_mut().reports = Some((chain, reports));
            pause.await;
        }
    }

    /// Returns the reports that are still valid: none, because ids belong to an epoch.
    fn announce_epoch(&self, chain: &Chain) -> Reports {
        let members = chain.head().amended();
        let (epoch, n, f, view) = (chain.epoch().0, members.replica_count(), members.max_faulty(), chain.first_view());
        let text = format!("Epoch {epoch} begins with {n} replicas: f = {f}. Views start again at {view}.");
        self.hub.event(now(), "epoch", None, Some(view), &text);
        Reports::new()
    }

    /// Derives the view changes other than rotation from the reports. A devnet reads them from its replicas' logs instead.
    fn announce_views(&self, chain: &Chain, before: &Reports, after: &Reports, announced: &mut AnnouncedViews) {
        for (id, report) in after {
            let Some(earlier) = before.get(id).filter(|earlier| earlier.view_changes < report.view_changes) else { continue };
            announced.is_changing = true;
            let reason = earlier.condition.suspicion.as_deref().map(|reason| format!(": {}", shorten(reason, 200)));
            let text = format!("Replica {id} claims to have moved to view {}{}.", report.view, reason.unwrap_or_default());
            self.hub.event(now(), "view_change", Some(*id), Some(report.view), &text);
        }
        let members = chain.head().amended();
        let views = after.values().filter(|report| report.active).map(|report| report.view.0);
        let Some(view) = vouched(views, members.max_faulty()).map(View) else { return };
        let earlier = announced.entered;
        announced.entered = earlier.max(Some((chain.epoch(), view)));
        let is_new = earlier.is_some_and(|(epoch, known)| epoch == chain.epoch() && view > known);
        if is_new && std::mem::take(&mut announced.is_changing) {
            let primary = members.primary(view);
            self.hub.event(
                now(),
                "new_view",
                Some(primary),
                Some(view),
                &format!("View {view} begins: replica {primary} is primary."),
            );
        }
    }

    fn publish_sample(&self, per_second: u64) {
        let mut latencies = self.supervisor.map(|supervisor| (supervisor.take_latencies)()).unwrap_or_default();
        latencies.sort_unstable();
        let percentile = |percent: usize| {
            latencies.get(latencies.len().saturating_mul(percent) / 100).map(|latency| latency.as_micros() as f64 / 1e3)
        };
        let (p50, p99) = (percentile(50), percentile(99));
        self.hub.publish(&json!({ "type": "sample", "time": now(), "per_second": per_second, "p50_ms": p50, "p99_ms": p99 }));
    }

    /// Like `pbft doctor`, keeps only the findings of two consecutive observations.
    async fn diagnose(&self, latest: &RefCell<Latest>) {
        let timeout = self.timeout.clamp(DIAGNOSIS_TIMEOUT, MAX_REPORT_TIMEOUT);
        let (observer, mut before) = (Observer::of_client(self.client.clone(), self.addresses.clone(), timeout), Vec::new());
        loop {
            let found = diagnose(&observer, DIAGNOSIS_TIMEOUT).await;
            let persists = |finding: &&Finding| before.iter().any(|earlier| finding.is_same(earlier));
            let names = self.names.following(&observer.chain());
            let named = |finding: &Finding| finding.clone().named(&names, &observer.members());
            latest.borrow_mut().findings = Diagnosis::new(found.iter().filter(persists).map(named).collect()).findings;
            before = found;
            sleep(DIAGNOSIS_INTERVAL).await;
        }
    }

    async fn fetch_evidence(&self, latest: &RefCell<Latest>, proofs: &RefCell<Proofs>) {
        let (mut known, mut fetched) = (None, Instant::now());
        loop {
            sleep(EVIDENCE_CHECK_INTERVAL).await;
            let counts = |(_, reports): &(Chain, Reports)| reports.values().map(|report| report.evidence).collect::<Vec<_>>();
            let counts = latest.borrow().reports.as_ref().map(counts);
            let holds_any = counts.iter().flatten().any(|count| *count > 0) || self.client.chain().epoch().0 > 0;
            if !holds_any || (counts == known && fetched.elapsed() < EVIDENCE_INTERVAL) {
                continue;
            }
            let (current, past) = tokio::join!(self.client.evidence(self.timeout), self.client.past_evidence(self.timeout));
            let chain = self.client.chain();
            let current = current.into_iter().flat_map(|(_, pieces)| pieces).map(|piece| (chain.epoch(), piece));
            for (epoch, piece) in current.chain(past.into_iter().flat_map(|(_, pieces)| pieces)) {
                proofs.borrow_mut().add(&chain, epoch, piece, &self.names, self.hub);
            }
            (known, fetched) = (counts, Instant::now());
            self.publish_state(&latest.borrow(), &mut proofs.borrow_mut());
        }
    }
}
