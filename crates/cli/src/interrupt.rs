//! Removes the temporary files when SIGINT, SIGTERM or SIGHUP ends a command.
//!
//! A command that listens for a signal ends by itself, and removes its files on the way. Such a signal is left to it.

use pbft_os::command::signals::may_be_ignored;
use pbft_os::{ExitCode, has_listener, remove_temporaries};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{io, process, thread};
use tokio::signal::unix::SignalKind;

static EXITS: AtomicBool = AtomicBool::new(false);

/// From now on, each of the signals ends the command at once with exit code 130, if it has created a temporary.
pub fn exit_on_signals() {
    EXITS.store(true, Ordering::SeqCst);
}

/// Starts to watch for the signals. If that fails, they keep their usual effect.
pub fn watch() {
    let _ = try_watch();
}

fn try_watch() -> io::Result<()> {
    let mut signals = Signals::new([0; 0])?;
    let handle = signals.handle();
    // The thread starts first, because a handler without it would swallow the signal.
    thread::Builder::new().name("signals".to_owned()).spawn(move || signals.forever().for_each(end))?;
    for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
        if !may_be_ignored(kind) {
            handle.add_signal(kind.as_raw_value())?;
        }
    }
    Ok(())
}

fn end(signal: i32) {
    if EXITS.load(Ordering::SeqCst) {
        remove_temporaries();
        process::exit(ExitCode::Interrupted as i32);
    }
    // No signal ends a container's first process by default.
    if !has_listener(SignalKind::from_raw(signal)) && process::id() != 1 {
        remove_temporaries();
        // This fails only for an unknown signal.
        let _ = emulate_default_handler(signal);
    }
}
