//! A daemon's signal handling: SIGTERM and SIGINT stop it cleanly, and routine signals do not kill it.

use rustix::process::Signal;
use std::io;
use std::sync::{Mutex, PoisonError};
use tokio::signal::unix::{self, SignalKind};
use tokio_util::sync::CancellationToken;

static LISTENED_FOR: Mutex<Vec<SignalKind>> = Mutex::new(Vec::new());

/// Takes over a signal for the rest of the process's life. Must be called within a tokio runtime.
///
/// Use this instead of tokio's functions, because `pbft` ends a command on a signal unless it [has a listener](has_listener).
pub fn listen_for(kind: SignalKind) -> io::Result<unix::Signal> {
    let mut kinds = LISTENED_FOR.lock().unwrap_or_else(PoisonError::into_inner);
    let signal = unix::signal(kind)?;
    if !kinds.contains(&kind) {
        kinds.push(kind);
    }
    Ok(signal)
}

/// Whether [`listen_for`] has taken over a signal.
pub fn has_listener(kind: SignalKind) -> bool {
    LISTENED_FOR.lock().unwrap_or_else(PoisonError::into_inner).contains(&kind)
}

/// Returns a token that SIGTERM or SIGINT (Ctrl-C) cancels. Must be called within a tokio runtime.
///
/// From then on, the process survives SIGHUP, SIGUSR1 and SIGUSR2, which closed terminals and log rotation send, and SIGXFSZ.
pub fn stop_on_signals() -> io::Result<CancellationToken> {
    let routine =
        [("SIGHUP", SignalKind::hangup()), ("SIGUSR1", SignalKind::user_defined1()), ("SIGUSR2", SignalKind::user_defined2())];
    for (name, kind) in routine {
        let mut received = listen_for(kind)?;
        tokio::spawn(async move {
            while received.recv().await.is_some() {
                tracing::info!(event = "signal_ignored", signal = name, "nothing to reload: restart to apply a new configuration");
            }
        });
    }
    // A handler outlives its stream. With it, a write beyond the file size limit fails instead of killing the process.
    drop(listen_for(SignalKind::from_raw(Signal::XFSZ.as_raw()))?);

    let (mut terminate, mut interrupt) = (listen_for(SignalKind::terminate())?, listen_for(SignalKind::interrupt())?);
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
