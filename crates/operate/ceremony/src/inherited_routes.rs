//! Finds the routes for a replica's new home. They are local settings, so the cluster file cannot supply them.

use crate::document::read_config;
use std::path::{Path, PathBuf};
use toml::Table;

/// The settings with which a new replica reaches the others as its site did before.
#[derive(Clone, Debug)]
pub struct InheritedRoutes {
    /// The home that they come from.
    pub source: PathBuf,
    /// The settings for `config.toml`.
    pub settings: Table,
    /// Only a replica's home says where it listens for TCP.
    is_from_replica: bool,
}

impl InheritedRoutes {
    /// The routes and TCP ports of the replica that was last set aside at `home`. `None` if no such home has readable settings.
    pub fn of_earlier_home(home: &Path) -> Option<Self> {
        let candidates = (1..u32::MAX).map(|number| home.with_extension(format!("old-{number}")));
        let source = candidates.take_while(|old| old.exists()).last()?;
        let mut settings = read_config(&source).ok()?;
        // Monitoring may have moved to make room for the TCP port.
        let has_tcp = settings.contains_key("tcp");
        settings.retain(|name, _| matches!(name, "routes" | "tcp") || (has_tcp && name == "http"));
        Some(Self { source, settings, is_from_replica: true })
    }

    /// The routes of a client's or operator's home, if it has any.
    pub fn of_client(home: &Path) -> Option<Self> {
        let mut settings = read_config(home).ok()?;
        settings.retain(|name, _| name == "routes");
        Self { source: home.to_owned(), settings, is_from_replica: false }.unless_empty()
    }

    /// `None` if there is nothing to inherit.
    pub fn unless_empty(self) -> Option<Self> {
        (!self.settings.is_empty()).then_some(self)
    }

    /// Tells the new home's owner what to check.
    pub fn warning(&self) -> String {
        let source = self.source.display();
        if self.is_from_replica {
            return format!("the new replica takes over [[routes]] and [tcp] from {source}: check that they still apply");
        }
        format!(
            "the new replica takes over the [[routes]] of {source}, with any proxy's password: check that they lead to the ports \
             for replicas. If others dial this replica over TCP, add its [tcp] to its config.toml"
        )
    }
}
