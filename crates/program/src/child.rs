//! A program in a child process, which gets none of the replica's secrets and never outlives it.

use crate::command::ProgramCommand;
use crate::confinement;
use crate::environment::Environment;
use crate::error::{ProgramError, excerpt};
use crate::lines::{Hello, MAX_LINE_BYTES};
use crate::program::{Program, receive_hello};
use pbft_os::forbid_inspection;
use pbft_text::escape;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, ioctl_fionbio};
use rustix::process::{Pid, Signal, kill_process_group};
use std::io::{self, BufRead, BufReader, PipeReader, PipeWriter, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

/// Long enough for a command that compiles the program first.
const HELLO_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for which the report of a failure waits for the exit status, and for the rest of standard error.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The interval at which a silent program is checked for its exit. A process that it has started may keep its pipes open.
const SILENCE_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 250_000_000 };
/// The rest of a longer line of standard error is dropped.
const MAX_ERROR_LINE_BYTES: u64 = 2048;
/// A stack trace may name the cause in its first line, so a failure is reported with this many lines of standard error.
const REPORTED_ERROR_LINES: usize = 20;
/// The usual capacity of a pipe.
const READ_BYTES: usize = 64 << 10;

/// Removes the temporary folder and kills its own process group once its input ends. Only the replica holds that pipe, so this
/// works after `kill -9` too.
const WATCHER: &str = r#"trap '' HUP INT TERM; read -r line; rm -rf -- "$@"; kill -s KILL 0"#;
/// Waits for a line. It then finds the executable from the program's own directory and `PATH`, in the same way on every platform.
const LAUNCHER: &str = r#"read -r line && exec "$@""#;

impl ProgramCommand {
    /// Starts the program, reads its hello, and ends it.
    pub fn hello(&self) -> Result<Hello, ProgramError> {
        receive_hello(&mut self.spawn(Environment::Fixed)?)
    }

    /// Starts the program. Its first line, the hello, is still to be received.
    pub(crate) fn spawn(&self, environment: Environment) -> Result<ChildProgram, ProgramError> {
        if self.arguments.is_empty() {
            return Err(ProgramError::EmptyCommand);
        }
        ChildProgram::start(self, environment).map_err(|source| ProgramError::Start { directory: self.directory.clone(), source })
    }
}

/// A program in a child process. Dropping it kills the program, and all that it has started in its process group.
pub(crate) struct ChildProgram {
    command: ProgramCommand,
    environment: Environment,
    group: ProcessGroup,
    process: Child,
    input: PipeWriter,
    output: BufReader<PipeReader>,
    /// Gets the last lines of standard error once that has ended.
    last_error_lines: Receiver<Vec<String>>,
    /// The time to wait for the next line. Only the first has a limit, because no clock may decide a result.
    pub(crate) timeout: Option<Duration>,
}

impl ChildProgram {
    fn start(command: &ProgramCommand, environment: Environment) -> io::Result<Self> {
        forbid_inspection();
        // The descriptors that this process has inherited would otherwise be passed on.
        close_fds::set_fds_cloexec_threadsafe(3, &[]);
        let group = ProcessGroup::start(command.temporary_folder())?;
        let (program_input, mut input) = io::pipe()?;
        let (output, program_output) = io::pipe()?;
        let (errors, program_errors) = io::pipe()?;
        ioctl_fionbio(&input, true)?;
        let (sender, last_error_lines) = channel();
        let log = move || drop(sender.send(log_errors(errors)));
        thread::Builder::new().name("program-log".to_owned()).spawn(log)?;
        let mut launcher = shell(LAUNCHER);
        launcher
            .args(&command.arguments)
            .current_dir(&command.directory)
            .envs(environment.variables(command.temporary_folder()))
            .process_group(group.id().as_raw_nonzero().get())
            .stdin(program_input)
            .stdout(program_output)
            .stderr(program_errors);
        let process = confinement::spawn(&mut launcher, command)?;
        // The program could have sent a signal to the thread that started it, so it runs only now that the thread has ended.
        input.write_all(b"\n")?;
        let output = BufReader::with_capacity(READ_BYTES, output);
        Ok(Self {
            command: command.clone(),
            environment,
            group,
            process,
            input,
            output,
            last_error_lines,
            timeout: Some(HELLO_TIMEOUT),
        })
    }

    /// Waits until the output can be read, or with `is_sending` until the input can be written.
    fn wait(&mut self, is_sending: bool) -> Result<Ready, ProgramError> {
        let began = Instant::now();
        let mut has_exited = false;
        loop {
            let mut pipes = [PollFd::new(self.output.get_ref(), PollFlags::IN), PollFd::new(&self.input, PollFlags::OUT)];
            let [output, _] = &mut pipes;
            let watched = if is_sending { pipes.as_mut_slice() } else { std::slice::from_mut(output) };
            match poll(watched, Some(&SILENCE_INTERVAL)) {
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(io::Error::from(error).into()),
            }
            let [output, input] = pipes.map(|pipe| !pipe.revents().is_empty());
            if output || input {
                return Ok(Ready { output, input });
            }
            if has_exited {
                return Err(self.ended());
            }
            // The program may have written just before its exit, so the pipes get one more look.
            has_exited = self.process.try_wait()?.is_some();
            if let Some(timeout) = self.timeout.filter(|timeout| began.elapsed() >= *timeout) {
                return Err(ProgramError::NoHello(timeout));
            }
        }
    }

    /// The error for a program whose pipe has closed.
    fn ended(&mut self) -> ProgramError {
        let began = Instant::now();
        while began.elapsed() < REPORT_TIMEOUT {
            if let Ok(Some(status)) = self.process.try_wait() {
                return ProgramError::Ended(status.to_string());
            }
            thread::sleep(EXIT_POLL_INTERVAL);
        }
        ProgramError::Protocol("it closed its standard input or output")
    }

    /// The error for output that is ready although it is the replica's turn.
    fn out_of_turn(&mut self) -> ProgramError {
        match self.output.fill_buf() {
            Ok([]) => self.ended(),
            Ok(bytes) => ProgramError::OutOfTurn(excerpt(String::from_utf8_lossy(bytes).lines().next().unwrap_or_default())),
            Err(error) => error.into(),
        }
    }

    pub(crate) fn kill(&mut self) {
        self.group.kill();
        // The program may have left the group.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Program for ChildProgram {
    fn send(&mut self, line: &str) -> Result<(), ProgramError> {
        // A surplus line would pass for the answer to this one.
        if !self.output.buffer().is_empty() || self.wait(true)?.output {
            return Err(self.out_of_turn());
        }
        let bytes = [line.as_bytes(), b"\n"].concat();
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            match self.input.write(rest) {
                Ok(written) => rest = rest.get(written..).unwrap_or_default(),
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Err(self.ended()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    // If the program writes instead of reading, each side would wait for the other.
                    if !self.wait(true)?.input {
                        return Err(self.out_of_turn());
                    }
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn receive(&mut self) -> Result<String, ProgramError> {
        let mut line = Vec::new();
        while line.pop_if(|last| *last == b'\n').is_none() {
            if line.len() > MAX_LINE_BYTES {
                break;
            }
            if self.output.buffer().is_empty() {
                self.wait(false)?;
            }
            let mut available = self.output.fill_buf()?;
            let taken = available.read_until(b'\n', &mut line)?;
            if taken == 0 {
                return Err(self.ended());
            }
            self.output.consume(taken);
        }
        if line.len() > MAX_LINE_BYTES {
            return Err(ProgramError::LineTooLong(MAX_LINE_BYTES));
        }
        self.timeout = None;
        String::from_utf8(line).map_err(|error| ProgramError::malformed(&String::from_utf8_lossy(error.as_bytes()), &"not UTF-8"))
    }

    fn switch_to(&mut self, environment: Environment) -> Result<bool, ProgramError> {
        if environment == self.environment {
            return Ok(false);
        }
        self.kill();
        *self = self.command.spawn(environment)?;
        Ok(true)
    }

    fn check_running(&mut self) -> Result<(), ProgramError> {
        match self.process.try_wait()? {
            Some(status) => Err(ProgramError::Ended(status.to_string())),
            None => Ok(()),
        }
    }

    fn last_error_lines(&mut self) -> Vec<String> {
        self.kill();
        self.last_error_lines.recv_timeout(REPORT_TIMEOUT).unwrap_or_default()
    }
}

impl Drop for ChildProgram {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The pipes that can be used without waiting.
struct Ready {
    output: bool,
    input: bool,
}

/// A process group that is killed when this process ends. A terminal's Ctrl-C does not reach it.
#[derive(Debug)]
struct ProcessGroup {
    /// The group's leader. Until it has been waited for, no other group can get its id.
    watcher: Child,
}

impl ProcessGroup {
    fn start(temporary_folder: Option<&Path>) -> io::Result<Self> {
        let mut watcher = shell(WATCHER);
        watcher.args(temporary_folder).process_group(0);
        watcher.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self { watcher: watcher.spawn()? })
    }

    fn id(&self) -> Pid {
        Pid::from_child(&self.watcher)
    }

    fn kill(&self) {
        let _ = kill_process_group(self.id(), Signal::KILL);
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
        let _ = self.watcher.wait();
    }
}

/// A shell that runs a script in an empty environment.
fn shell(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script, "sh"]).env_clear();
    command
}

/// Logs each line of standard error until it ends, and returns the last ones that are not blank.
fn log_errors(errors: PipeReader) -> Vec<String> {
    let mut errors = BufReader::new(errors);
    let mut last = Vec::new();
    loop {
        let mut bytes = Vec::new();
        if let Ok(0) | Err(_) = errors.by_ref().take(MAX_ERROR_LINE_BYTES).read_until(b'\n', &mut bytes) {
            return last;
        }
        let line = escape(String::from_utf8_lossy(&bytes).trim_end());
        if !line.is_empty() {
            tracing::info!(event = "program_output", "{line}");
            if last.len() == REPORTED_ERROR_LINES {
                last.remove(0);
            }
            last.push(excerpt(line.trim_start()));
        }
        if !bytes.ends_with(b"\n") {
            let _ = errors.skip_until(b'\n');
        }
    }
}
