//! `pbft change`: proposes new parameters, versions, a quota, a time for calls or a threshold (R22).

use crate::commands::account::PolicyOptions;
use crate::propose::ProposeOptions;
use pbft_admin::changes::{quota_amendment, with_settings};
use pbft_admin::options::{parse_quota, quota_range};
use pbft_message::Amendment;
use pbft_os::ExitCode;
use pbft_services::kv::{CALL_MILLIS, NEWEST_STORE_VERSION, PolicyEdit};

/// Change the cluster's parameters, its versions, its quota, a program's time limit, or the number of operators that must sign.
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
    /// Set the time that a program has for one call. A call that takes longer is refused, and has no effect.
    ///
    /// In a cluster that was founded with release 0.1.5, the first such change also migrates the program's state into the store. It
    /// needs protocol version 4.
    #[command(after_help = "Example:\n  pbft change call-time 10s --post --home net/operator")]
    CallTime {
        /// The new time, from 1s to 10m. A new cluster has 5s.
        #[arg(value_name = "TIME", value_parser = parse_call_time)]
        millis: u64,
        #[command(flatten)]
        options: PolicyOptions,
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
            ChangeSubcommand::CallTime { millis, options } => options.run(vec![PolicyEdit::CallTime(millis)]),
            ChangeSubcommand::Threshold { threshold, options } => {
                options.run(|_| Ok(Amendment::Operators { add: Vec::new(), remove: Vec::new(), threshold }))
            }
        }
    }
}

fn parse_call_time(text: &str) -> Result<u64, String> {
    let millis = u64::try_from(pbft_text::duration::parse_time(text)?.as_millis()).ok();
    millis.filter(|millis| CALL_MILLIS.contains(millis)).ok_or_else(|| "give a time from 1s to 10m".to_owned())
}
