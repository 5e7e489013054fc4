//! Finds the routes for a replica's new home. They are local settings, so the cluster file cannot supply them.

use crate::ceremony::card::Role;
use crate::ceremony::document::read_config;
use crate::ceremony::keys::set_aside_paths;
use pbft_os::parent_directory;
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
    /// The routes for a replica from a new card. Its predecessor has just been set aside, so even a lack of routes there is current.
    pub(crate) fn for_new_card(home: &Path) -> Option<Self> {
        if let Some(earlier) = Self::of_earlier_home(home) {
            return earlier.unless_empty();
        }
        let others = [Role::Operator, Role::Client].map(|role| parent_directory(home).join(role.to_string()));
        others.iter().find_map(|other| Self::of_client(other))
    }

    /// The routes for a replica whose settings are lost. A home that was set aside may date from before the site needed routes.
    pub fn for_lost_home(home: &Path, operator_home: &Path) -> Option<Self> {
        let earlier = Self::of_earlier_home(home).and_then(Self::unless_empty);
        earlier.or_else(|| Self::of_client(operator_home))
    }

    /// The routes and TCP ports of the replica that was last set aside at `home`. `None` if no such home has readable settings.
    fn of_earlier_home(home: &Path) -> Option<Self> {
        let source = set_aside_paths(home).take_while(|old| old.exists()).last()?;
        let mut settings = read_config(&source).ok()?;
        // Monitoring may have moved to make room for the TCP port.
        let has_tcp = settings.contains_key("tcp");
        settings.retain(|name, _| matches!(name, "routes" | "tcp") || (has_tcp && name == "http"));
        Some(Self { source, settings, is_from_replica: true })
    }

    /// The routes of a client's or operator's home, if it has any.
    fn of_client(home: &Path) -> Option<Self> {
        let mut settings = read_config(home).ok()?;
        settings.retain(|name, _| name == "routes");
        Self { source: home.to_owned(), settings, is_from_replica: false }.unless_empty()
    }

    /// `None` if there is nothing to inherit.
    fn unless_empty(self) -> Option<Self> {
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
