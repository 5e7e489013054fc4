//! The options with which `pbft devnet` and `pbft bench` emulate a network.

use crate::{Link, Links};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::time::Duration;

/// Beyond these limits, replicas cannot complete a handshake in time.
const MAX_LATENCY: Duration = Duration::from_secs(2);
const MAX_LOSS: f64 = 50.0;
const MIN_BANDWIDTH: u64 = 16 << 10;
/// Fixed, so that runs are comparable.
const SEED: u64 = 1;

/// The properties of every link: between two replicas, and between a replica and the clients.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct LinkOptions {
    /// The round-trip time.
    #[arg(help = format!("Emulate this round-trip time on every link, such as 150ms; at most {MAX_LATENCY:?}"))]
    #[arg(long, value_name = "TIME", value_parser = parse_latency)]
    pub latency: Option<Duration>,
    /// The percentage of lost packets.
    #[arg(help = format!("Lose this percentage of the packets in each direction of every link, such as 0.5; at most {MAX_LOSS}"))]
    #[arg(long, value_name = "PERCENT", value_parser = parse_loss)]
    pub loss: Option<f64>,
    /// The bytes per second.
    #[arg(help = format!(
        "Limit each direction of every link to this rate, such as 100Mbit or 2MiB/s; at least {}/s",
        pbft_text::size::display(MIN_BANDWIDTH)
    ))]
    #[arg(long, value_name = "RATE", value_parser = parse_bandwidth)]
    pub bandwidth: Option<NonZeroU64>,
}

impl LinkOptions {
    /// The link to emulate, or `None` if no option is given.
    pub fn link(&self) -> Option<Link> {
        let Self { latency, loss, bandwidth } = *self;
        (latency.is_some() || loss.is_some() || bandwidth.is_some())
            .then(|| link(latency.unwrap_or_default(), loss.unwrap_or(0.0), bandwidth))
    }
}

/// One direction of a link with this round-trip time.
pub fn link(round_trip: Duration, loss: f64, bandwidth: Option<NonZeroU64>) -> Link {
    Link { delay: round_trip.div_f64(2.0), loss, bandwidth, ..Link::default() }
}

/// Starts emulating `link` everywhere. Replica i listens on `replicas[i]` and is reached at `proxies[i]`.
pub fn start_links(replicas: &[SocketAddr], proxies: &[SocketAddr], link: Link) -> Result<Links, Failure> {
    let links = Links::start(replicas, proxies, SEED)
        .map_err(|error| Failure::new(ExitCode::Io, "Port", format!("cannot emulate the links: {error}")))?;
    links.set_all(link);
    Ok(links)
}

/// Describes a link as in `150 ms round trip, 0.5 % loss, 100 Mbit/s`.
pub fn describe(link: &Link) -> String {
    let bandwidth = link.bandwidth.map_or("unlimited bandwidth".to_owned(), |rate| format!("{} Mbit/s", rate.get() as f64 / 125e3));
    format!("{} ms round trip, {} % loss, {bandwidth}", link.round_trip().as_micros() as f64 / 1e3, link.loss)
}

fn parse_latency(text: &str) -> Result<Duration, String> {
    let latency = pbft_text::duration::parse(text)?;
    if latency <= MAX_LATENCY { Ok(latency) } else { Err(format!("it must be at most {MAX_LATENCY:?}")) }
}

fn parse_loss(text: &str) -> Result<f64, String> {
    let percent = text.trim_end_matches('%').trim().parse().ok().filter(|percent| (0.0..=MAX_LOSS).contains(percent));
    percent.ok_or_else(|| format!("expected a percentage from 0 to {MAX_LOSS}, such as 0.5"))
}

fn parse_bandwidth(text: &str) -> Result<NonZeroU64, String> {
    let rate = pbft_text::size::parse_rate(text)?;
    let too_low = || format!("{rate} bytes a second is less than {}/s", pbft_text::size::display(MIN_BANDWIDTH));
    NonZeroU64::new(rate).filter(|_| rate >= MIN_BANDWIDTH).ok_or_else(too_low)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: LinkOptions,
    }

    fn described(line: &str) -> Result<Option<String>, String> {
        let line = CommandLine::try_parse_from(format!("pbft {line}").split_whitespace()).map_err(|error| error.to_string())?;
        Ok(line.options.link().as_ref().map(describe))
    }

    #[test]
    fn any_option_emulates_links() {
        assert_eq!(described(""), Ok(None));
        for (line, link) in [
            ("--latency 150ms --loss 0.5% --bandwidth 100Mbit", "150 ms round trip, 0.5 % loss, 100 Mbit/s"),
            ("--loss 0", "0 ms round trip, 0 % loss, unlimited bandwidth"),
            ("--bandwidth 1MB/s", "0 ms round trip, 0 % loss, 8 Mbit/s"),
        ] {
            assert_eq!(described(line), Ok(Some(link.to_owned())));
        }
    }

    #[test]
    fn a_wrong_value_is_refused_with_a_valid_form_or_the_limit() {
        for (line, hint) in [
            ("--latency 150", "150ms"),
            ("--latency 3s", "at most 2s"),
            ("--loss 51", "from 0 to 50"),
            ("--loss NaN", "from 0 to 50"),
            ("--loss=-1", "from 0 to 50"),
            ("--bandwidth 100", "less than 16 KiB/s"),
            ("--bandwidth 10M", "ambiguous"),
        ] {
            assert!(described(line).unwrap_err().contains(hint), "{line}");
        }
    }
}
