//! A strategy with its optional `intermittent:` modifier, as given on the command line.

use crate::intermittent::intermittent;
use crate::strategy::{Strategy, UnknownStrategy};
use crate::support::Context;
use pbft_protocol::Outbound;
use pbft_protocol::agreement::Timing;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// The name prefix that selects [`intermittent`].
const PREFIX: &str = "intermittent:";

/// A Byzantine strategy and the time at which it starts. Written `NAME` or `intermittent:NAME`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lie {
    /// The strategy.
    pub strategy: Strategy,
    /// Whether the replica stays honest until it sees a view change.
    pub intermittent: bool,
}

impl Lie {
    /// Builds the hook to install between the replica and the network, for a cluster with the default timeout.
    pub fn outbound(self, context: &Context) -> Outbound {
        self.outbound_with_timeout(context, Timing::default().base_timeout)
    }

    /// Builds the hook for a cluster with this base timeout, which determines the delays of the slow primaries.
    pub fn outbound_with_timeout(self, context: &Context, base_timeout: Duration) -> Outbound {
        let outbound = self.strategy.outbound_with_timeout(context, base_timeout);
        if self.intermittent { intermittent(outbound) } else { outbound }
    }
}

impl From<Strategy> for Lie {
    fn from(strategy: Strategy) -> Self {
        Self { strategy, intermittent: false }
    }
}

impl fmt::Display for Lie {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.intermittent { PREFIX } else { "" };
        write!(formatter, "{prefix}{}", self.strategy.name())
    }
}

impl FromStr for Lie {
    type Err = UnknownStrategy;

    fn from_str(text: &str) -> Result<Self, UnknownStrategy> {
        let later = text.strip_prefix(PREFIX);
        let strategy = later.unwrap_or(text).parse()?;
        Ok(Self { strategy, intermittent: later.is_some() })
    }
}
