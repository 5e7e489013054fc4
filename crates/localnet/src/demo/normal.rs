//! Act 1: four honest replicas answer 1,000 signed requests from four clients.

use super::context::Context;
use super::load::Load;
use pbft_os::command::failure::Failure;
use std::time::{Duration, Instant};

const REQUESTS: usize = 1000;
/// Outstanding requests per client.
const IN_FLIGHT: usize = 8;

pub async fn act(context: &mut Context) -> Result<(), Failure> {
    context.narrator.heading("Act 1: all replicas are honest");
    context.narrator.step(format!("{} clients write and read: {REQUESTS} signed requests", context.writers.len()));
    let each = REQUESTS.div_ceil(context.writers.len().max(1));
    let started = Instant::now();
    Load::burst(&context.writers, IN_FLIGHT, each as u64).finish().await?;
    let time = started.elapsed();

    let mut latencies: Vec<_> =
        context.history.answers().iter().map(|answer| answer.accepted.duration_since(answer.sent)).collect();
    latencies.sort_unstable();
    let answered = latencies.len();
    let outcome = format!(
        "{answered} signed requests from {} clients answered, {:.0} per second; latency {} median, {} at the 99th percentile",
        context.writers.len(),
        answered as f64 / time.as_secs_f64(),
        milliseconds(percentile(&latencies, 50)),
        milliseconds(percentile(&latencies, 99)),
    );
    context.check("normal", if answered >= REQUESTS { Ok(outcome) } else { Err(outcome) }, Some(time))
}

fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let index = sorted.len().saturating_mul(percent).div_ceil(100).saturating_sub(1);
    sorted.get(index).copied().unwrap_or_default()
}

fn milliseconds(time: Duration) -> String {
    format!("{:.1} ms", time.as_secs_f64() * 1000.0)
}
