//! The option `--service`, which takes the name of a built-in service or the command of a program.

use crate::built_in::error::ServiceError;
use crate::built_in::table::{SERVICES, names};
use pbft_message::ServiceParameters;
use pbft_os::{CommandLine, ServiceConfig};
use pbft_program::ProgramCommand;

/// The service of a new cluster.
#[derive(Clone, Debug)]
pub struct Choice {
    /// The part for the genesis. It never holds the command.
    pub parameters: ServiceParameters,
    /// The part for a local replica's `config.toml`. It is empty for a built-in service.
    pub config: ServiceConfig,
}

/// Interprets `--service`. A command is started once in the current directory, because its hello has the service's name.
pub fn choose(text: &str) -> Result<Choice, ServiceError> {
    if names().any(|name| name == text) {
        let parameters = ServiceParameters { name: text.to_owned(), ..ServiceParameters::default() };
        return Ok(Choice { parameters, config: ServiceConfig::default() });
    }
    let command: CommandLine = text.parse()?;
    let directory = std::env::current_dir().map_err(ServiceError::Directory)?;
    let hello = ProgramCommand::new(command.words(), &directory, &[]).hello();
    let hello = hello.map_err(|source| match command.words() {
        [word] if !word.contains('/') => ServiceError::NoHello { command: command.clone(), source },
        _ => ServiceError::Program { command: command.clone(), source },
    })?;
    if names().any(|name| name == hello.service) {
        return Err(ServiceError::ReservedName(hello.service));
    }
    let parameters = ServiceParameters { name: hello.service, program: true, ..ServiceParameters::default() };
    let config = ServiceConfig { command: Some(command), directory: Some(directory), ..ServiceConfig::default() };
    Ok(Choice { parameters, config })
}

/// The help of `--service`.
pub fn choice_help() -> String {
    let built_in = SERVICES.map(|row| format!("{} ({})", row.name, row.summary.to_lowercase())).join(", ");
    format!("The service to replicate: {built_in}, or the command of a program, which runs in the current directory.")
}
