//! Generates docs/reference/configuration.md from the settings' doc comments and defaults, and checks that the file is up to date.
//! To rewrite it, run `PBFT_WRITE_DOCS=1 cargo test -p pbft-tests --test configuration`.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use pbft_message::{Parameters, ServiceParameters};
use pbft_node::{LimitsConfig, NetworkConfig, StorageConfig, TimingConfig};
use serde::Serialize;
use std::fs;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// A settings struct: its source file, its name, its TOML table and its defaults.
struct Section {
    file: &'static str,
    structure: &'static str,
    table: &'static str,
    defaults: Table,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

fn defaults(of: &impl Serialize) -> Table {
    Table::try_from(of).unwrap()
}

impl Section {
    fn new(file: &'static str, structure: &'static str, table: &'static str, defaults: Table) -> Self {
        Self { file, structure, table, defaults }
    }

    /// The names and doc comments of the fields, in order.
    fn fields(&self) -> Vec<(String, String)> {
        let text = fs::read_to_string(root().join(self.file)).unwrap();
        let (_, rest) = text.split_once(&format!("pub struct {} {{\n", self.structure)).expect("the struct is there");
        let (body, _) = rest.split_once("\n}").unwrap();
        let (mut fields, mut comment) = (Vec::new(), Vec::new());
        for line in body.lines().map(str::trim) {
            if let Some(words) = line.strip_prefix("/// ") {
                comment.push(words);
            } else if let Some((name, _)) = line.strip_prefix("pub ").and_then(|field| field.split_once(':')) {
                assert!(!comment.is_empty(), "{name} has no comment");
                fields.push((name.to_owned(), comment.join(" ")));
                comment.clear();
            }
        }
        fields
    }

    fn rows(&self) -> String {
        let row = |(name, comment): (String, String)| {
            let name = if self.table.is_empty() { name } else { format!("{}.{name}", self.table) };
            let key = name.rsplit('.').next().unwrap();
            let default = self.defaults.get(key).map(shown).unwrap_or_default();
            format!("| `{name}` | {default} | {} |\n", comment.replace('|', "\\|"))
        };
        let rows: String = self.fields().into_iter().map(row).collect();
        format!("| setting | default | meaning |\n|---|---|---|\n{rows}\n")
    }
}

fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => format!("`\"{text}\"`"),
        other => format!("`{other}`"),
    }
}

fn document() -> String {
    let config = "crates/node/src/setup/config.rs";
    let genesis = "crates/message/src/genesis.rs";
    let none = Table::new;
    let section = |structure, table, defaults| Section::new(config, structure, table, defaults).rows();
    let of_genesis = |structure, table, defaults| Section::new(genesis, structure, table, defaults).rows();
    [
        "# Configuration reference\n\nThis page is generated from doc comments by `tests/tests/configuration.rs`; edit those, \
         not this file.\nUnknown settings are refused, with their line number. \
         Durations are written as `500ms`, `10s` or `2m`,\nand [sizes](files.md#text) as bytes or as `\"64MiB\"`.\n\n\
         The defaults are those of the `lan` profile. The key ceremony writes the [`wan` profile](../operate/wide-area.md) \
         by default, which has four times the `base_timeout`, `max_timeout`, `heartbeat` and `status`, \
         and a `min_bandwidth` of 128KiB.\n\n"
            .to_owned(),
        "## A replica's `config.toml`\n\nThese settings are local to one replica. A setting without a default is required, unless \
         its description says otherwise. Instead of a value outside the range marked *safe*, the replica uses the nearest safe \
         one; its log and `pbftd check` then have a warning.\n\n"
            .to_owned(),
        section("ReplicaConfig", "", none()),
        Section::new(
            "crates/os/src/service_config.rs",
            "ServiceConfig",
            "service",
            Table::try_from(pbft_os::ServiceConfig::default()).unwrap(),
        )
        .rows(),
        section("TimingConfig", "timing", defaults(&TimingConfig::default())),
        section("LimitsConfig", "limits", defaults(&LimitsConfig::default())),
        section("StorageConfig", "storage", defaults(&StorageConfig::default())),
        section("PrimaryConfig", "primary", toml::toml! { decline = false }),
        Section::new("crates/network/src/config.rs", "TcpConfig", "tcp", none()).rows(),
        "## A client's `config.toml`\n\n".to_owned(),
        Section::new("crates/client/src/home.rs", "ConfigFile", "", none()).rows(),
        "## Both kinds of `config.toml`\n\n".to_owned(),
        Section::new("crates/network/src/config.rs", "NetworkConfig", "network", defaults(&NetworkConfig::default())).rows(),
        "Each `[[routes]]` table gives another [way to a member](../operate/firewalls.md#routes).\n\n".to_owned(),
        Section::new("crates/network/src/route/table.rs", "RouteConfig", "routes[]", none()).rows(),
        "## `genesis.toml`\n\nAll replicas and clients share this file, and its hash is the cluster id. Create it with \
         the [key ceremony](../operate/setup.md#key-ceremony), or [by hand](genesis-by-hand.md) for other parameters.\
         \n\nA parameter outside the range marked *safe* could destabilise the \
         cluster or lock its operators out. `pbft genesis finalise` refuses it in a draft. \
         The replicas refuse a change that leaves a safe range \
         or moves further from it, also by adding a replica or an operator: change the parameter first. A cluster that already has \
         such a value keeps running.\n\n"
            .to_owned(),
        of_genesis("Genesis", "", none()),
        of_genesis("Parameters", "parameters", defaults(&Parameters::default())),
        of_genesis("ServiceParameters", "service", defaults(&ServiceParameters::default())),
        of_genesis("ReplicaEntry", "replicas[]", none()),
        of_genesis("ClientEntry", "clients[]", none()),
        "## Environment\n\nThese variables set command-line options, as shown by `--help`: `PBFT_HOME`, `PBFT_LISTEN`, \
         `PBFT_LISTEN_CLIENTS`, `PBFT_HTTP`,\n`PBFT_LOG_FORMAT` and `PBFT_TIMEOUT`. `PBFT_LOG` filters the log with a list of \
         `LEVEL` or `MODULE=LEVEL`, for example\n`PBFT_LOG=info,pbft_network=debug`. `NO_COLOR` turns colours off. \
         The gateway has [variables of its own](../use/etcd.md#options).\n\n\
         A variable can also [override a setting](../../deploy/README.md#settings-from-the-environment) of `config.toml`.\n"
            .to_owned(),
    ]
    .concat()
}

#[test]
fn the_configuration_reference_is_up_to_date() {
    let path = root().join("docs/reference/configuration.md");
    if std::env::var_os("PBFT_WRITE_DOCS").is_some() {
        fs::write(&path, document()).unwrap();
    }
    let written = fs::read_to_string(&path).expect("cannot read docs/reference/configuration.md");
    assert!(written == document(), "docs/reference/configuration.md is out of date: run this test with PBFT_WRITE_DOCS=1");
}
