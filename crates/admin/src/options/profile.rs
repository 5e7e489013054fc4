//! The values of `--profile`.

use crate::ceremony::profile::Profile;
use clap::ValueEnum;
use clap::builder::{EnumValueParser, TypedValueParser};
use pbft_text::size;

#[derive(Clone, Copy, ValueEnum)]
enum ProfileName {
    /// One site: the default settings.
    Lan,
    /// Distant sites.
    #[value(help = wan_help())]
    Wan,
}

/// Parses the name of a profile, and lists the profiles in the help.
pub fn profile_parser() -> impl TypedValueParser<Value = Profile> {
    EnumValueParser::<ProfileName>::new().map(|name| match name {
        ProfileName::Lan => Profile::Lan,
        ProfileName::Wan => Profile::Wan,
    })
}

fn wan_help() -> String {
    let tuning = Profile::Wan.tuning();
    let timeout = tuning.timing.base_timeout;
    let bandwidth = size::display(tuning.network.min_bandwidth.into());
    format!(
        "Distant sites, with round trips of up to 400 ms: a base timeout of {timeout:?} and a minimum bandwidth of {bandwidth}/s"
    )
}
