//! A program in a child process, which gets none of the replica's secrets and never outlives it.

use crate::command::ProgramCommand;
use crate::confinement;
use crate::environment::Environment;
use crate::error::{ProgramError, excerpt};
use crate::error_lines::ErrorLines;
use crate::lines::{Hello, MAX_LINE_BYTES};
use crate::memory;
use crate::program::{Program, receive_hello, receive_hello_of};
use pbft_os::forbid_inspection;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, ioctl_fionbio};
use rustix::process::{Pid, Signal, kill_process_group};
use std::io::{self, BufRead, BufReader, PipeReader, PipeWriter, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

/// The time for which a command waits for a hello. It is long enough to compile the program first.
const HELLO_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for which the report of a failure waits for the exit status, and for the rest of standard error.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The interval at which a program's memory is measured. A silent one is also checked for its exit, because a process that it has
/// started may keep its pipes open.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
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

    /// Like [`hello`](Self::hello), and checks that the program is this service.
    pub fn hello_of(&self, service: &str) -> Result<Hello, ProgramError> {
        receive_hello_of(&mut self.spawn(Environment::Fixed)?, service)
    }

    /// Starts the program. Its first line, the hello, is still to be received.
    pub(crate) fn spawn(&self, environment: Environment) -> Result<ChildProgram, ProgramError> {
        if self.arguments.is_empty() {
            return Err(ProgramError::NoCommand);
        }
        ChildProgram::start(self, environment).map_err(|source| ProgramError::Start { directory: self.directory.clone(), source })
    }
}

/// A program in a child process. Dropping it kills the program, and all that it has started in its process group.
pub(crate) struct ChildProgram {
    group: ProcessGroup,
    process: Child,
    input: PipeWriter,
    output: BufReader<PipeReader>,
    pub(crate) error_lines: ErrorLines,
    /// Is disconnected once standard error has ended.
    end_of_errors: Receiver<()>,
    limit: Limit,
    limited_since: Instant,
    measured_at: Instant,
}

/// The limit on the exchange of lines that is under way.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Limit {
    /// The time for the next line, which is the hello.
    Hello(Duration),
    /// The time until the `done`, and the bytes of memory.
    Calls(Duration, u64),
    None,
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
        let error_lines = ErrorLines::default();
        let (sender, end_of_errors) = channel();
        let followed = error_lines.clone();
        let log = move || {
            followed.follow(errors);
            drop(sender);
        };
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
        memory::sacrifice_first(process.id());
        // The program could have sent a signal to the thread that started it, so it runs only now that the thread has ended.
        input.write_all(b"\n")?;
        let output = BufReader::with_capacity(READ_BYTES, output);
        let limit = Limit::Hello(HELLO_TIMEOUT);
        let now = Instant::now();
        Ok(Self { group, process, input, output, error_lines, end_of_errors, limit, limited_since: now, measured_at: now })
    }

    /// Sets a limit whose time starts now.
    pub(crate) fn set_limit(&mut self, limit: Limit) {
        self.limit = limit;
        self.limited_since = Instant::now();
    }

    fn check_limit(&mut self) -> Result<(), ProgramError> {
        match self.limit {
            Limit::Hello(time) if self.limited_since.elapsed() >= time => Err(ProgramError::NoHello(time)),
            Limit::Calls(time, _) if self.limited_since.elapsed() >= time => Err(ProgramError::TooSlow(time)),
            Limit::Calls(_, max_bytes) => self.check_memory(max_bytes),
            Limit::Hello(_) | Limit::None => Ok(()),
        }
    }

    /// Fails if the program uses more than `max_bytes`. It does nothing shortly after the last measurement.
    pub(crate) fn check_memory(&mut self, max_bytes: u64) -> Result<(), ProgramError> {
        if self.measured_at.elapsed() < CHECK_INTERVAL {
            return Ok(());
        }
        self.measured_at = Instant::now();
        if memory::resident_bytes(self.process.id()) > max_bytes { Err(ProgramError::TooMuchMemory(max_bytes)) } else { Ok(()) }
    }

    /// Waits until the output can be read, or with `is_sending` until the input can be written.
    fn wait(&mut self, is_sending: bool) -> Result<Ready, ProgramError> {
        let interval = Timespec::try_from(CHECK_INTERVAL).ok();
        let mut has_exited = false;
        loop {
            self.check_limit()?;
            let mut pipes = [PollFd::new(self.output.get_ref(), PollFlags::IN), PollFd::new(&self.input, PollFlags::OUT)];
            let [output, _] = &mut pipes;
            let watched = if is_sending { pipes.as_mut_slice() } else { std::slice::from_mut(output) };
            match poll(watched, interval.as_ref()) {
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
        if matches!(self.limit, Limit::Hello(_)) {
            self.limit = Limit::None;
        }
        String::from_utf8(line).map_err(|error| ProgramError::malformed(&String::from_utf8_lossy(error.as_bytes()), &"not UTF-8"))
    }

    fn check_running(&mut self) -> Result<(), ProgramError> {
        match self.process.try_wait()? {
            Some(status) => Err(ProgramError::Ended(status.to_string())),
            None => Ok(()),
        }
    }

    fn last_error_lines(&mut self) -> Vec<String> {
        self.kill();
        let _ = self.end_of_errors.recv_timeout(REPORT_TIMEOUT);
        self.error_lines.to_vec()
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
