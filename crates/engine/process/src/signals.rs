//! A daemon's signal handling: SIGTERM and SIGINT stop it cleanly, and routine signals do not kill it.

use rustix::process::Signal;
use std::io;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Returns a token that SIGTERM or SIGINT (Ctrl-C) cancels. Must be called within a tokio runtime.
///
/// From then on, the process survives SIGHUP, SIGUSR1 and SIGUSR2, which closed terminals and log rotation send, and SIGXFSZ.
pub fn stop_on_signals() -> io::Result<CancellationToken> {
    let routine =
        [("SIGHUP", SignalKind::hangup()), ("SIGUSR1", SignalKind::user_defined1()), ("SIGUSR2", SignalKind::user_defined2())];
    for (name, kind) in routine {
        let mut received = signal(kind)?;
        tokio::spawn(async move {
            while received.recv().await.is_some() {
                tracing::info!(event = "signal_ignored", signal = name, "nothing to reload: restart to apply a new configuration");
            }
        });
    }
    // A handler outlives its stream. With it, a write beyond the file size limit fails instead of killing the process.
    drop(signal(SignalKind::from_raw(Signal::XFSZ.as_raw()))?);

    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let stop = CancellationToken::new();
    let stopper = stop.clone();
    tokio::spawn(async move {
        let name = tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        };
        tracing::info!(event = "stopping", signal = name, "stopping");
        stopper.cancel();
    });
    Ok(stop)
}
