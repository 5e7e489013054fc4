//! Creates the service that a genesis and a home's `[service]` table describe.

use crate::built_in::error::ServiceError;
use crate::built_in::table::constructor;
use pbft_message::ServiceParameters;
use pbft_os::ServiceConfig;
use pbft_program::{ProgramCommand, ProgramService};
use pbft_protocol::service::Service;
use std::path::{Path, PathBuf};

/// Creates a service in its initial state. If it is a program, this starts it and checks its hello. The program cannot
/// read the secrets of `homes`.
pub fn service(
    parameters: &ServiceParameters,
    config: &ServiceConfig,
    homes: &[PathBuf],
) -> Result<Box<dyn Service>, ServiceError> {
    match (&config.command, parameters.program) {
        (None, false) => Ok(constructor(&parameters.name)?(parameters)),
        (None, true) => Err(ServiceError::NoCommand(parameters.name.clone())),
        (Some(_), false) => Err(ServiceError::NotAProgram(parameters.name.clone())),
        (Some(command), true) => {
            let directory = config.directory.as_deref().unwrap_or(Path::new("."));
            match ProgramService::start(&ProgramCommand::new(command.words(), directory, homes), parameters) {
                Ok(service) => Ok(Box::new(service)),
                Err(source) => Err(ServiceError::Program { command: command.clone(), source }),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_needed_for_a_program_and_refused_for_any_other_service() {
        let refusal = |name: &str, program, command: Option<&str>| {
            let parameters = ServiceParameters { name: name.to_owned(), program, ..ServiceParameters::default() };
            let config = ServiceConfig { command: command.map(|text| text.parse().unwrap()), directory: None };
            service(&parameters, &config, &[]).err().unwrap()
        };
        assert!(matches!(refusal("ledger", true, None), ServiceError::NoCommand(name) if name == "ledger"));
        assert!(matches!(refusal("kv", false, Some("true")), ServiceError::NotAProgram(name) if name == "kv"));
        assert!(matches!(refusal("counter", false, Some("true")), ServiceError::NotAProgram(name) if name == "counter"));
        assert!(matches!(refusal("counter", false, None), ServiceError::Unknown(_)));
    }
}
