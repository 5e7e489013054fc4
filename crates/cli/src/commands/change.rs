//! `pbft change`: proposes new parameters, versions, a quota or a threshold (R22).

use crate::propose::ProposeOptions;
use pbft_admin::changes::{quota_amendment, with_settings};
use pbft_admin::options::{parse_quota, quota_range};
use pbft_message::Amendment;
use pbft_os::ExitCode;
use pbft_services::kv::NEWEST_STORE_VERSION;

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
    /// Raise the protocol version or the service version, once the replicas run a build or a program that has it.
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
    /// Set the quota on the service's state.
    ///
    /// A quota below the present usage deletes nothing: writes that grow the state are refused until it fits.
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
                options.run(|current| Ok(Amendment::Parameters(with_settings(&current.amended().parameters, &settings)?)))
            }
            ChangeSubcommand::Version { protocol, service, options } => options.run(|current| {
                let protocol = protocol.unwrap_or(current.protocol_version());
                Ok(Amendment::Versions { protocol, service: service.unwrap_or(current.service_version()) })
            }),
            ChangeSubcommand::Quota { bytes, options } => options.run(|current| Ok(quota_amendment(current, bytes)?)),
            ChangeSubcommand::Threshold { threshold, options } => {
                options.run(|_| Ok(Amendment::Operators { add: Vec::new(), remove: Vec::new(), threshold }))
            }
        }
    }
}
