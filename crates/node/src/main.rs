//! `pbftd`, the daemon that runs one honest replica.

use pbft_node::arguments::{Arguments, Command, HomeArguments};
use pbft_node::built_in::{self, ServiceError};
use pbft_node::{Home, ReplicaConfig, block_on, healthcheck, rejoin, repair, try_run_with};
use pbft_os::{ExitCode, LogFormat, parse_command_line, print_error, start_logging, stop_on_signals, unknown_variables};
use pbft_services::kv;
use pbft_text::escape;
use std::io::{ErrorKind, Write};

// jemalloc is faster than glibc's allocator and uses less memory (docs/internals/performance.md). Other systems use their own.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    let parsed = parse_command_line::<Arguments>();
    // A running replica names them in its log.
    if !matches!(parsed, Ok(Arguments { command: Command::Start { .. } })) {
        print_warnings(&unknown_variables());
    }
    let arguments = parsed.unwrap_or_else(|error| error.exit());
    let outcome = match arguments.command {
        Command::Start { home, rejoin, log_format } => start(&home, rejoin, log_format),
        Command::Repair { home, .. } => run_repair(&home),
        Command::Healthcheck { home } => run_healthcheck(&home),
        Command::Check { home } => check(&home),
    };
    outcome
        .unwrap_or_else(|(message, code)| {
            print_error(&format!("pbftd: {}", escape(&message)));
            code
        })
        .into()
}

type Outcome = Result<ExitCode, (String, ExitCode)>;

fn load(arguments: &HomeArguments) -> Result<Home, (String, ExitCode)> {
    let mut home = Home::load(&arguments.home).map_err(|error| (error.to_string(), error.exit_code()))?;
    override_addresses(&mut home.config, arguments);
    Ok(home)
}

fn override_addresses(config: &mut ReplicaConfig, arguments: &HomeArguments) {
    config.listen = arguments.listen.unwrap_or(config.listen);
    config.listen_clients = arguments.listen_clients.or(config.listen_clients);
    config.http = arguments.http.or(config.http);
}

/// Prints a line to standard output. A closed pipe is not an error.
fn print(line: &str) -> Result<(), (String, ExitCode)> {
    match writeln!(std::io::stdout(), "{}", escape(line)) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err((format!("cannot write to standard output: {error}"), ExitCode::Io))
        }
        _ => Ok(()),
    }
}

fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        let _ = writeln!(std::io::stderr(), "pbftd: warning: {}", escape(warning));
    }
}

fn check(arguments: &HomeArguments) -> Outcome {
    let home = load(arguments)?;
    let service_error = |error: ServiceError| (error.to_string(), ExitCode::Configuration);
    let service = built_in::service(&home).map_err(service_error)?;
    let checked = pbft_node::check(&home, service, kv::genesis_warnings(&home.genesis));
    let predicted = checked.map_err(|error| (error.to_string(), error.exit_code()))?;
    if let Some((command, hello)) = built_in::try_program(&home, predicted.chain.head().service_version()).map_err(service_error)? {
        let build = hello.build.map(|build| format!(", in build {build}")).unwrap_or_default();
        let (name, version) = (hello.service, hello.version);
        print(&format!("started the program `{command}`, which runs the service {name:?} up to version {version}{build}"))?;
    }
    print_warnings(&predicted.warnings);
    let members = predicted.chain.head().amended();
    let cluster = predicted.chain.cluster_id();
    print(&match predicted.replica {
        Some(replica) => {
            format!("replica {replica} of {} (f = {}), cluster {cluster}", members.replica_count(), members.max_faulty())
        }
        None if predicted.is_admitted => format!("a former replica of cluster {cluster}: a change has removed its keys"),
        None => format!("a new replica of cluster {cluster}: its first start waits for the change that admits it"),
    })?;
    if predicted.switches_keys {
        print("a rotation of its keys has taken effect: a start switches to the new keys")?;
    }
    if predicted.has_external_key {
        print("ssh-agent holds the signing key, and signs quickly enough for a view change")?;
    }
    let verdict = if predicted.is_admitted && predicted.replica.is_none() {
        "can no longer run a member of this cluster"
    } else if predicted.warnings.is_empty() {
        "is in order"
    } else {
        "is valid, but see the warnings"
    };
    print(&format!("{} {verdict}", home.path.display()))?;
    Ok(ExitCode::Yes)
}

fn run_healthcheck(arguments: &HomeArguments) -> Outcome {
    // The keys may be systemd credentials, which only the service can read.
    let mut config = Home::read_config(&arguments.home).map_err(|error| (error.to_string(), error.exit_code()))?;
    override_addresses(&mut config, arguments);
    let address = config.http_address();
    let failed = |error| (format!("no response from http://{address}/readyz: {error}"), ExitCode::No);
    let (is_ready, body) = healthcheck(address).map_err(failed)?;
    print(&body)?;
    Ok(if is_ready { ExitCode::Yes } else { ExitCode::No })
}

fn run_repair(arguments: &HomeArguments) -> Outcome {
    let alarm = repair(&load(arguments)?).map_err(|error| (error.to_string(), error.exit_code()))?;
    print(&format!("was halted: {alarm}"))?;
    print("the next start fetches the state of the newest stable checkpoint; the replica votes again once that is on disk")?;
    Ok(ExitCode::Yes)
}

fn start(arguments: &HomeArguments, as_learner: bool, log_format: LogFormat) -> Outcome {
    start_logging(log_format);
    let io_error = |error: std::io::Error| (error.to_string(), ExitCode::Io);
    let outcome = block_on(async {
        let stop = stop_on_signals().map_err(io_error)?;
        let home = prepare(arguments, as_learner)?;
        try_run_with(home.clone(), || built_in::service(&home), None, stop)
            .await
            .map_err(|error| (error.to_string(), error.exit_code()))
    });
    outcome.map_err(io_error)?.map(|()| ExitCode::Yes)
}

/// Loads the home and, for a learner, creates its journal.
fn prepare(arguments: &HomeArguments, as_learner: bool) -> Result<Home, (String, ExitCode)> {
    let home = load(arguments)?;
    if as_learner {
        rejoin(&home).map_err(|error| (error.to_string(), error.exit_code()))?;
        tracing::warn!(
            event = "rejoin",
            replica = home.config.replica.0,
            "rejoining without the lost journal: this replica follows the cluster but never votes"
        );
    }
    Ok(home)
}
