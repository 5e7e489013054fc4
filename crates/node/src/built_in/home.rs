//! Creates the service that a genesis and a home's `[service]` table describe.

use crate::built_in::error::ServiceError;
use crate::built_in::table::constructor;
use crate::setup::home::Home;
use pbft_message::Genesis;
use pbft_os::{CommandLine, ServiceConfig};
use pbft_program::{Hello, ProgramCommand, ProgramError, ProgramService};
use pbft_protocol::service::Service;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Creates a replica's service in its initial state. A program is not started yet.
pub fn service(home: &Home) -> Result<Box<dyn Service>, ServiceError> {
    let config = home.service();
    if home.genesis.service.program && config.command.is_none() {
        return Err(ServiceError::NoCommand(home.genesis.service.name.clone()));
    }
    create(&home.genesis, &config, || command_of(home))
}

/// Creates a service in its initial state, to replay batches. Only a program's cluster that has not migrated needs the `command`,
/// which runs in the current directory and cannot read the secrets of `homes`.
pub fn service_for_replay(
    genesis: &Genesis,
    command: Option<CommandLine>,
    homes: &[PathBuf],
) -> Result<Box<dyn Service>, ServiceError> {
    let config = ServiceConfig { command, ..ServiceConfig::default() };
    create(genesis, &config, || program_command(&config, homes))
}

/// Starts a replica's program once, if it has one. Returns its hello, if it is the genesis's service and has this version.
pub fn try_program(home: &Home, needed: u32) -> Result<Option<(CommandLine, Hello)>, ServiceError> {
    let Some(command) = home.config.service.command.clone() else { return Ok(None) };
    let hello = command_of(home).hello_of(&home.genesis.service.name).and_then(|hello| match hello.version {
        implemented if implemented < needed => Err(ProgramError::TooOld { implemented, needed }),
        _ => Ok(hello),
    });
    match hello {
        Ok(hello) => Ok(Some((command, hello))),
        Err(source) => Err(ServiceError::Program { command, source }),
    }
}

fn create(
    genesis: &Genesis,
    config: &ServiceConfig,
    command: impl FnOnce() -> ProgramCommand,
) -> Result<Box<dyn Service>, ServiceError> {
    let parameters = &genesis.service;
    if parameters.program {
        Ok(Box::new(ProgramService::new(genesis, Arc::new(command()))))
    } else if config.command.is_some() {
        Err(ServiceError::NotAProgram(parameters.name.clone()))
    } else {
        Ok(constructor(&parameters.name)?(parameters))
    }
}

fn command_of(home: &Home) -> ProgramCommand {
    let config = home.service();
    program_command(&config, std::slice::from_ref(&home.path)).for_replica(
        &home.data(),
        config.memory_bytes,
        home.genesis.test_network,
    )
}

fn program_command(config: &ServiceConfig, homes: &[PathBuf]) -> ProgramCommand {
    let words = config.command.as_ref().map_or(&[][..], CommandLine::words);
    ProgramCommand::new(words, config.directory.as_deref().unwrap_or(Path::new(".")), homes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::ServiceParameters;
    use std::assert_matches;

    #[test]
    fn a_command_is_refused_for_any_service_but_a_program() {
        let refusal = |name: &str, command: Option<&str>| {
            let genesis =
                Genesis::new("test", ServiceParameters { name: name.to_owned(), ..ServiceParameters::default() }, Vec::new());
            service_for_replay(&genesis, command.map(|text| text.parse().unwrap()), &[]).err().unwrap()
        };
        assert_matches!(refusal("kv", Some("true")), ServiceError::NotAProgram(name) if name == "kv");
        assert_matches!(refusal("counter", Some("true")), ServiceError::NotAProgram(name) if name == "counter");
        assert_matches!(refusal("counter", None), ServiceError::Unknown(_));
    }
}
