//! Reports the clock (R25) and answers the clients' queries (R21, R26, R27), as the daemon's executor thread does.

use crate::cluster::lie::ClockReports;
use crate::cluster::workload::Workload;
use crate::cluster::world::World;
use crate::genesis::client_entry;
use pbft_crypto::PublicKey;
use pbft_message::{Blob, ClientId, Read, ReplicaMessage, Request, Signed, Timestamp};
use pbft_protocol::{Now, Traffic};
use pbft_replica::{ArrivedRead, AttestationQuery, ServiceQuery};
use std::time::Duration;

impl<W: Workload> World<W> {
    pub fn on_query(&mut self, to: PublicKey, asker: usize, query: u64, question: Blob) {
        let Some(index) = self.reachable(to) else { return };
        let Some(running) = &mut self.machines[index].running else { return };
        running.queries.push(self.now, ServiceQuery { asker, query, question });
        self.answer_queries(index);
    }

    pub fn on_read(&mut self, to: PublicKey, client: usize, read: Read) {
        let Some(index) = self.reachable(to) else { return };
        let Some(running) = &mut self.machines[index].running else { return };
        let Some(barrier) = running.replica.read_barrier() else { return };
        running.reads.push(self.now, client, ArrivedRead { read, peer: client_entry(client as u32).transport_key, barrier });
        self.answer_queries(index);
    }

    pub fn on_attest(&mut self, to: PublicKey, asker: usize, request: (ClientId, Timestamp)) {
        let Some(index) = self.reachable(to) else { return };
        let Some(running) = &mut self.machines[index].running else { return };
        let chain = running.executor_chain.clone();
        if let Some(answer) =
            running.attester.handle_query(self.now, AttestationQuery { asker, query: 0, request }, &running.execution)
        {
            self.intercept(index, &chain, Traffic::Answering { message: Box::new(answer) });
        }
    }

    pub(super) fn answer_queries(&mut self, index: usize) {
        while let Some(running) = &mut self.machines[index].running
            && let Some((_, answer)) = running.reads.poll(self.now, &running.execution)
        {
            let chain = running.executor_chain.clone();
            self.intercept(index, &chain, Traffic::Answering { message: Box::new(ReplicaMessage::Read(answer)) });
        }
        while let Some(running) = &mut self.machines[index].running
            && running.queries.has_unasked(running.execution.executed())
        {
            let (chain, execution) = (running.executor_chain.clone(), &running.execution);
            for (_, answer) in running.queries.poll(self.now, execution.executed(), |question| execution.query(question)) {
                self.intercept(index, &chain, Traffic::Answering { message: Box::new(answer) });
            }
        }
    }

    /// Passes a clock report to the core if one is due, and sets the timer for the next.
    pub(super) fn report_clock(&mut self, index: usize) {
        let (core_clocks, machine) = (self.clocks(index), &mut self.machines[index]);
        let lie = machine.lie.unwrap_or_default().reports;
        let lead = if let ClockReports::Ahead(lead) = lie { lead } else { 0 };
        let now = Now { monotonic: self.now, wall: machine.wall_clock(self.now) + lead };
        let Some(running) = machine.running.as_mut().filter(|_| lie != ClockReports::Censored) else { return };
        let mut report = running.execution.poll_clock_report(now, &running.core, &machine.secret);
        if lie == ClockReports::Zero {
            report = report.and_then(|honest| {
                let request = Request { timestamp: Timestamp(self.now.as_millis() as u64), ..(**honest).clone() };
                running.core.verify_requests(vec![running.core.sign_request(request, &machine.secret)]).pop()?.ok()
            });
        }
        running.report_at = running.execution.clock_report_timeout(now).map(|wait| self.now + wait.max(Duration::from_millis(1)));
        if let Some(report) = report {
            self.trace.note(self.now, || format!("{index} reports the clock {}", report.timestamp.0));
            // A refused report is followed by another.
            let _ = running.replica.handle_request(core_clocks, report);
        }
    }

    /// Whether the request is a clock report and the machine a liar that drops those.
    pub(super) fn censors(&self, index: usize, request: &Signed<Request>) -> bool {
        self.machines[index].lie.is_some_and(|lie| lie.reports == ClockReports::Censored)
            && self.machines.iter().any(|machine| machine.key == request.client.0)
    }
}
