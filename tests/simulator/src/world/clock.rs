//! Reports a replica's clock when a lease is due (R25), and its program's outcomes (R40), as the daemon's executor thread does.

use crate::plan::ClockReports;
use crate::world::World;
use pbft_message::round::Report;
use pbft_message::{Message, Request, Timestamp};
use pbft_protocol::Now;
use std::time::Duration;

impl World {
    /// Passes a clock report to the core if one is due, and sets the timer for the next.
    pub(super) fn report_clock(&mut self, process: u32) {
        let node = &mut self.processes[process as usize];
        let (local, lie) = (node.now(self.now), node.time_lie.reports);
        let lead = if let ClockReports::Ahead(lead) = lie { lead } else { 0 };
        let reading = Now { wall: node.wall_clock(self.now) + lead, ..local };
        let Some(running) = node.running.as_mut().filter(|_| lie != ClockReports::Censored) else { return };
        let authenticator = &running.core.authenticator;
        let mut report = running.execution.poll_clock_report(reading, authenticator, &node.secret);
        if lie == ClockReports::Zero {
            report = report.and_then(|honest| {
                let request = Request { timestamp: Timestamp(self.now.as_millis() as u64), ..(**honest).clone() };
                authenticator.verify_requests(vec![authenticator.sign_request(request, &node.secret)]).pop()?.ok()
            });
        }
        let wait = running.execution.clock_report_timeout(reading);
        running.report_at = wait.map(|wait| local.monotonic + wait.max(Duration::from_millis(1)));
        if let Some(report) = report.filter(|_| !running.blocked_on_disk) {
            self.trace.note(self.now, || format!("{process} reports the clock {}", report.timestamp.0));
            // A refused report is followed by another.
            let _ = running.replica.handle_request(local, report);
        }
    }

    /// Lets the program work, and passes its report to the core.
    pub(super) fn poll_runner(&mut self, process: u32) {
        let node = &mut self.processes[process as usize];
        let local = node.now(self.now);
        let Some(running) = &mut node.running else { return };
        let effects = running.execution.poll_runner(local, &running.core.authenticator, &node.secret);
        if let Some(report) = effects.report.filter(|_| !running.blocked_on_disk) {
            self.trace
                .note(self.now, || format!("{process} reports {:?}", report.operations.each().next().and_then(Report::decode)));
            // A refused report is sent again.
            let _ = running.replica.handle_request(local, report);
        }
    }

    /// Whether the message relays a clock report, and the process is a liar that drops those.
    pub(super) fn censors(&self, process: u32, message: &Message) -> bool {
        self.processes[process as usize].time_lie.reports == ClockReports::Censored
            && matches!(message, Message::Request(request) if self.process_with(request.client.0).is_some())
    }

    /// The latest reading of any correct replica's wall clock.
    pub fn latest_clock(&self) -> u64 {
        self.processes.iter().filter(|process| process.correct).map(|process| process.wall_clock(self.now)).max().unwrap_or(0)
    }
}
