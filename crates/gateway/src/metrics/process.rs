//! Prometheus's standard metrics of the process. `etcdctl check datascale` reads its memory.

use pbft_os::process;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

#[derive(Debug)]
pub struct ProcessMetrics {
    /// Seconds since 1970.
    started: u64,
}

impl ProcessMetrics {
    pub fn new() -> Self {
        Self { started: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() }
    }
}

impl Collector for ProcessMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (memory, cpu) = (process::memory(), ConstCounter::new(process::cpu_time().as_secs_f64()));
        cpu.encode(encoder.encode_descriptor("process_cpu_seconds", "CPU time, user and system.", None, cpu.metric_type())?)?;
        for (name, help, value) in [
            ("process_start_time_seconds", "Start time of the gateway.", Some(self.started)),
            ("process_resident_memory_bytes", "Resident memory size.", memory.as_ref().map(|memory| memory.resident_bytes)),
            ("process_virtual_memory_bytes", "Virtual memory size.", memory.as_ref().map(|memory| memory.virtual_bytes)),
            ("process_open_fds", "Open files and sockets.", process::open_files().map(|count| count as u64)),
            ("process_max_fds", "Maximum number of open files and sockets.", process::max_open_files()),
        ] {
            if let Some(gauge) = value.map(ConstGauge::new) {
                gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
            }
        }
        Ok(())
    }
}
