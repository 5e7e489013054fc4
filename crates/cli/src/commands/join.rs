//! `pbft keygen --join`: gives a new home the genesis, the hand-offs and the settings of an existing one.

use crate::client_home::{known_chain, read_toml};
use crate::failure::Failure;
use crate::files::write_failure;
use pbft_files::{Kind, Limit, read_bytes};
use pbft_message::Chain;
use pbft_node::ExitCode;
use std::net::SocketAddr;
use std::path::Path;
use toml::{Table, Value};

const FILE: Kind = Kind { name: "a home's file", private: false, replaces: None };

/// The files that make a folder with keys a home of the cluster.
pub struct HomeFiles {
    genesis: Vec<u8>,
    config: Table,
    chain: Chain,
}

impl HomeFiles {
    /// Derives the files from the home `like`. A replica needs `listen`, unless it takes over the settings of another replica.
    pub fn read(like: &Path, is_replica: bool, listen: Option<SocketAddr>) -> Result<Self, Failure> {
        let chain = known_chain(None, Some(like))?;
        let genesis = read_bytes(&like.join("genesis.toml"), Limit::GENESIS).map_err(Failure::configuration)?;
        let mut config: Table = read_toml(&like.join("config.toml"), Limit::CONFIG)?;
        if !is_replica {
            config.retain(|name, _| matches!(name, "replicas" | "network"));
        } else if let Some(listen) = listen {
            config.retain(|name, _| !matches!(name, "listen_clients" | "http"));
            config.insert("listen".to_owned(), Value::String(listen.to_string()));
            config.entry("replica").or_insert(Value::Integer(0));
        } else if !config.contains_key("listen") {
            let message =
                format!("{} is a client's home, so give --listen, the address that the new replica listens on", like.display());
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        Ok(Self { genesis, config, chain })
    }

    pub fn write(&self, home: &Path) -> Result<(), Failure> {
        let config = toml::to_string_pretty(&self.config).map_err(Failure::configuration)?;
        for (name, bytes) in [("genesis.toml", &*self.genesis), ("config.toml", config.as_bytes())] {
            FILE.write(&home.join(name), bytes).map_err(|error| write_failure(&home.join(name), &error))?;
        }
        let file = home.join(Chain::FILE);
        if self.chain.hand_offs().is_empty() {
            Ok(())
        } else {
            self.chain.write_file(&file).map_err(|error| write_failure(&file, &error))
        }
    }
}
