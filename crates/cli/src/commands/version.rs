//! `pbft version`: prints the program, wire format and protocol versions.

use pbft_message::{NEWEST_PROTOCOL, WIRE_VERSIONS};
use pbft_os::ExitCode;
use pbft_os::command::output::{FormatOption, print_text};
use serde::Serialize;

/// Show the versions of this program, its wire format and its protocol.
///
/// Replicas and clients that have no wire format in common refuse each other's connections.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  pbft version\n  pbft version -o json")]
pub struct Version {
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    version: &'static str,
    /// The lowest and highest supported wire versions.
    wire_versions: [u16; 2],
    protocol_version: u16,
}

impl Version {
    pub fn run(self) -> ExitCode {
        let wire_versions = [*WIRE_VERSIONS.start(), *WIRE_VERSIONS.end()];
        let output = Output { ok: true, version: pbft_node::VERSION, wire_versions, protocol_version: NEWEST_PROTOCOL };
        self.output.format.end(Ok((output, ExitCode::Yes)), |output| {
            let Output { version, wire_versions: [first, last], protocol_version, .. } = output;
            print_text(&format!("pbft {version} (wire formats {first} to {last}, protocol {protocol_version})"));
        })
    }
}
