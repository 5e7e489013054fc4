//! Signal handling for the commands that run a local cluster in the foreground.

use crate::command::failure::Failure;
use crate::{ExitCode, listen_for};
use procfs_core::FromRead;
use procfs_core::process::Status;
use std::io::IsTerminal;
use std::time::Duration;
use tokio::signal::unix::SignalKind;
use tokio::sync::oneshot;

/// Time that a command has to stop its replicas after a signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns a future that completes with exit code 0 on SIGTERM or SIGHUP and 130 on Ctrl-C. Needs a multi-threaded tokio runtime.
///
/// A command that does not end in time, for example because nobody reads its output, is ended. Its replicas then stop by
/// themselves.
pub fn exit_signal() -> Result<impl Future<Output = ExitCode>, Failure> {
    let on = |kind| listen_for(kind).map_err(Failure::io);
    let (mut terminate, mut interrupt) = (on(SignalKind::terminate())?, on(SignalKind::interrupt())?);
    let mut hangup = if may_be_ignored(SignalKind::hangup()) { None } else { Some(on(SignalKind::hangup())?) };
    let (sender, received) = oneshot::channel();
    tokio::spawn(async move {
        let _ = sender.send(tokio::select! {
            _ = terminate.recv() => ExitCode::Yes,
            Some(()) = async { hangup.as_mut()?.recv().await } => ExitCode::Yes,
            _ = interrupt.recv() => ExitCode::Interrupted,
        });
        tokio::time::sleep(STOP_TIMEOUT).await;
        crate::remove_temporaries();
        std::process::exit(i32::from(ExitCode::Interrupted as u8));
    });
    Ok(async { received.await.unwrap_or(ExitCode::Interrupted) })
}

/// Whether a signal may be ignored, as SIGHUP is under `nohup`. A handler would undo that.
pub fn may_be_ignored(kind: SignalKind) -> bool {
    let Ok(status) = Status::from_file("/proc/self/status") else {
        // Without /proc, the mask needs unsafe code, but `nohup` never leaves the output on a terminal.
        return kind == SignalKind::hangup() && !std::io::stdout().is_terminal();
    };
    // Signal 1 is the lowest bit.
    let bit = kind.as_raw_value().unsigned_abs().saturating_sub(1);
    status.sigign.checked_shr(bit).is_some_and(|mask| mask & 1 != 0)
}
