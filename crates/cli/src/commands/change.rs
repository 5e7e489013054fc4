//! `pbft change`: proposes new parameters, versions, a quota or a threshold (R22).

use crate::membership::propose::ProposeOptions;
use pbft_ceremony::service_options::STORE_VERSION;
use pbft_command::failure::Failure;
use pbft_message::{Amendment, Configuration, Parameters};
use pbft_options::{parse_quota, quota_range};
use pbft_process::ExitCode;
use pbft_services::kv::NEWEST_STORE_VERSION;
use toml::{Table, Value};

/// Change the cluster's parameters, its versions, its quota, or the number of operators that must sign.
///
/// Like any change, this needs the signatures of k operators.
#[derive(clap::Args)]
pub struct ChangeCommand {
    #[command(subcommand)]
    command: ChangeSubcommand,
}

#[derive(clap::Subcommand)]
enum ChangeSubcommand {
    /// Change any of the genesis's parameters, except requests_in_flight.
    #[command(after_help = "Example:\n  pbft change parameters max_clients=20000 max_batch_bytes=8MiB --post --home net/operator")]
    Parameters {
        /// The new values. `pbft member list -o json` shows the current ones.
        #[arg(required = true, value_name = "NAME=VALUE")]
        settings: Vec<String>,
        #[command(flatten)]
        options: ProposeOptions,
    },
    /// Raise the protocol version or the service version, once the replicas run a build that has it.
    #[command(after_help = format!("Example:\n  pbft change version --service-version {NEWEST_STORE_VERSION} --post --home net/operator"))]
    Version {
        /// The new protocol version.
        #[arg(long = "protocol-version", value_name = "NUMBER", required_unless_present = "service")]
        protocol: Option<u16>,
        /// The new service version.
        #[arg(long = "service-version", value_name = "NUMBER")]
        service: Option<u32>,
        #[command(flatten)]
        options: ProposeOptions,
    },
    /// Set the quota on the key-value store.
    ///
    /// A quota below the present usage deletes nothing: writes that grow the store are refused until it fits.
    #[command(after_help = "Example:\n  pbft change quota 4GiB --post --home net/operator")]
    Quota {
        #[arg(help = format!("The new quota, such as 512MiB: {}", quota_range()))]
        #[arg(value_name = "SIZE", value_parser = parse_quota)]
        bytes: u64,
        #[command(flatten)]
        options: ProposeOptions,
    },
    /// Set the number of operators that must sign a change.
    #[command(after_help = "Example:\n  pbft change threshold 2 --post --home net/operator")]
    Threshold {
        /// The new number, k.
        #[arg(value_name = "K")]
        threshold: u32,
        #[command(flatten)]
        options: ProposeOptions,
    },
}

impl ChangeCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            ChangeSubcommand::Parameters { settings, options } => {
                options.run(|current| with_settings(&current.amended().parameters, &settings).map(Amendment::Parameters))
            }
            ChangeSubcommand::Version { protocol, service, options } => options.run(|current| {
                let protocol = protocol.unwrap_or(current.protocol_version());
                Ok(Amendment::Versions { protocol, service: service.unwrap_or(current.service_version()) })
            }),
            ChangeSubcommand::Quota { bytes, options } => options.run(|current| quota_amendment(current, bytes)),
            ChangeSubcommand::Threshold { threshold, options } => {
                options.run(|_| Ok(Amendment::Operators { add: Vec::new(), remove: Vec::new(), threshold }))
            }
        }
    }
}

fn quota_amendment(current: &Configuration, bytes: u64) -> Result<Amendment, Failure> {
    if current.amended().service.name == "null" {
        let message = format!("the null service has no state: a quota needs the key-value store, from version {STORE_VERSION} on");
        return Err(Failure::new(ExitCode::Configuration, "WrongService", message));
    }
    Ok(Amendment::Quota { bytes })
}

/// Applies settings of the form `NAME=VALUE`, read as the genesis would read them.
fn with_settings(current: &Parameters, settings: &[String]) -> Result<Parameters, Failure> {
    let mut parameters = Parameters { first_threshold: None, ..current.clone() };
    for setting in settings {
        let invalid = |problem: &str| Failure::new(ExitCode::Usage, "Usage", format!("{setting}: {problem}"));
        let (name, value) = setting.split_once('=').ok_or_else(|| invalid("write NAME=VALUE"))?;
        let mut table = Table::try_from(&parameters).map_err(Failure::configuration)?;
        table.insert(name.trim().to_owned(), value.trim().parse().map_or_else(|_| Value::String(value.to_owned()), Value::Integer));
        parameters = table.try_into().map_err(|error: toml::de::Error| invalid(error.message()))?;
    }
    Ok(parameters)
}
