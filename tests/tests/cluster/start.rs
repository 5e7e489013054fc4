//! Start-up checks: a replica with invalid files exits with the right code and a message that says what to do.

use crate::replica;
use pbft_crypto::{Digest, SecretKey};
use pbft_message::{Genesis, ReplicaId};
use pbft_node::{Home, ReplicaConfig, initialise_data};
use pbft_os::write_secret_key;
use pbft_tests::{Keys, MAX_WAIT, Network, Plan, eventually, pbft, pbftd, put_command, write_toml};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::time::timeout;

/// The exit code for a negative answer.
pub const NO: i32 = 1;
/// The exit code for invalid arguments.
pub const USAGE: i32 = 2;
/// The exit code for invalid configuration, keys or genesis.
pub const CONFIGURATION: i32 = 3;
/// The exit code for an I/O error or an occupied port.
pub const IO: i32 = 6;

/// A valid replica home for a test to corrupt. No replica is started.
async fn home() -> (Network, PathBuf) {
    let network = Network::new(&Plan::of(4)).await;
    let home = network.home(replica(0));
    (network, home)
}

/// Runs a command until it exits, and returns its exit code and standard error.
pub async fn run_to_exit(mut command: Command) -> (i32, String) {
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut command = tokio::process::Command::from(command);
    let output = timeout(MAX_WAIT, command.kill_on_drop(true).output()).await.expect("the command did not exit").unwrap();
    (output.status.code().expect("killed by a signal"), String::from_utf8_lossy(&output.stderr).into_owned())
}

fn with_home(home: &Path, mut command: Command, arguments: &[&str]) -> Command {
    command.args(arguments).arg("--home").arg(home);
    command
}

/// Runs `pbftd` on `home` until it exits, and returns its exit code and standard error.
pub async fn run_pbftd(home: &Path, arguments: &[&str]) -> (i32, String) {
    run_to_exit(with_home(home, pbftd(), arguments)).await
}

/// Asserts that `pbftd` exits with `code`, prints all `words`, and does not panic.
pub async fn assert_exits(home: &Path, arguments: &[&str], code: i32, words: &[&str]) {
    let (found, message) = run_pbftd(home, arguments).await;
    assert_eq!(found, code, "{message}");
    for word in words {
        assert!(message.contains(word), "no {word:?} in: {message}");
    }
    assert!(!message.contains("panicked"), "{message}");
}

/// Asserts that both `pbftd start` and `pbftd check` exit with a configuration error.
async fn assert_invalid_config(home: &Path, words: &[&str]) {
    assert_exits(home, &["start"], CONFIGURATION, words).await;
    assert_exits(home, &["check"], CONFIGURATION, words).await;
}

pub fn rewrite_genesis(home: &Path, change: impl FnOnce(&mut Genesis)) -> Genesis {
    let path = home.join("genesis.toml");
    let mut genesis: Genesis = toml::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
    change(&mut genesis);
    write_toml(&path, &genesis);
    genesis
}

fn replace_key(home: &Path, name: &str, key: &SecretKey) {
    let path = home.join("keys").join(name);
    fs::remove_file(&path).unwrap();
    write_secret_key(&path, key).unwrap();
}

#[tokio::test]
async fn a_good_home_passes_the_check() {
    let (_network, home) = home().await;
    assert_eq!(run_pbftd(&home, &["check"]).await.0, 0);
}

#[tokio::test]
async fn a_new_journal_passes_the_check_and_stays_unbound() {
    let (network, home) = home().await;
    fs::remove_dir_all(home.join("data")).unwrap();
    initialise_data(&home, Digest::ZERO, network.replica_keys(replica(0)).signing.public()).unwrap();
    assert_eq!(run_pbftd(&home, &["check"]).await.0, 0);
    rewrite_genesis(&home, |genesis| genesis.name = "another".into());
    assert_eq!(run_pbftd(&home, &["check"]).await.0, 0);
}

#[tokio::test]
async fn settings_are_read_as_people_write_them_and_doubtful_ones_give_warnings() {
    let (network, home) = home().await;
    let (path, listen) = (home.join("config.toml"), network.address(replica(0)));
    let text = format!(
        "\u{feff}replica = 0\r\nlisten = '{listen}'\r\nreplicas = ['a:1', 'http://b:1', 'c:1', 'd:1']\r\n\
         timing.clock_drift = '5M'\r\nlimits = {{ journal_bytes = '48MiB', transfer_bytes_per_second = '2 MB/s' }}"
    );
    fs::write(&path, text).unwrap();
    let limits = Home::load(&home).unwrap().config.limits;
    assert_eq!((limits.journal_bytes, limits.transfer_bytes_per_second), (48 << 20, 2_000_000));
    assert_exits(&home, &["check"], 0, &["warning", "remove http://", "timing.clock_drift is 5 months"]).await;

    fs::File::create(&path).unwrap().set_len(2 << 30).unwrap();
    assert_invalid_config(&home, &["config.toml", "the limit for a configuration file is 1 MiB"]).await;
}

#[tokio::test]
async fn an_unknown_service_is_refused() {
    let (_network, home) = home().await;
    rewrite_genesis(&home, |genesis| genesis.service.name = "KV".to_owned());
    assert_invalid_config(&home, &["the service \"KV\"", "only kv and null"]).await;
}

#[tokio::test]
async fn keys_are_found_among_systemd_credentials() {
    let (_network, home) = home().await;
    let credentials = home.with_file_name("credentials");
    fs::rename(home.join("keys"), &credentials).unwrap();
    let mut check = with_home(&home, pbftd(), &["check"]);
    check.env("CREDENTIALS_DIRECTORY", &credentials);
    assert_eq!(run_to_exit(check).await.0, 0);
}

#[tokio::test]
async fn a_health_check_needs_no_keys() {
    let (_network, home) = home().await;
    fs::remove_dir_all(home.join("keys")).unwrap();
    assert_exits(&home, &["healthcheck"], NO, &["no response from http://127.0.0.1:"]).await;
}

#[tokio::test]
async fn r16_an_empty_data_directory_is_refused() {
    let (_network, home) = home().await;
    fs::remove_dir_all(home.join("data")).unwrap();
    fs::create_dir(home.join("data")).unwrap();
    assert_exits(&home, &["start"], CONFIGURATION, &["holds no journal", "must not vote", "--rejoin", "pbft recover"]).await;
}

#[tokio::test]
async fn r16_a_missing_data_directory_is_refused() {
    let (_network, home) = home().await;
    fs::remove_dir_all(home.join("data")).unwrap();
    assert_exits(&home, &["start"], CONFIGURATION, &["holds no journal", "must not vote"]).await;
}

#[tokio::test]
async fn r16_another_replicas_data_directory_is_refused() {
    let (network, home) = home().await;
    fs::remove_dir_all(home.join("data")).unwrap();
    fs::rename(network.home(replica(1)).join("data"), home.join("data")).unwrap();
    assert_invalid_config(&home, &["not to this replica", "use the data directory that was made with this key"]).await;
}

#[tokio::test]
async fn r01_another_clusters_data_directory_is_refused() {
    let (_network, home) = home().await;
    rewrite_genesis(&home, |genesis| genesis.name = "another".into());
    assert_invalid_config(&home, &["not to this replica", "genesis"]).await;
}

#[tokio::test]
async fn a_data_directory_cannot_be_initialised_twice() {
    let (network, home) = home().await;
    let owner = network.replica_keys(replica(0)).signing.public();
    let error = initialise_data(&home, network.genesis.cluster_id(), owner).unwrap_err();
    assert!(error.to_string().contains("never again"), "{error}");
}

#[tokio::test]
async fn key_files_that_others_may_read_are_refused() {
    for name in ["signing.key", "transport.key"] {
        let (_network, home) = home().await;
        fs::set_permissions(home.join("keys").join(name), fs::Permissions::from_mode(0o644)).unwrap();
        assert_invalid_config(&home, &[name, "0644", "chmod 600"]).await;
    }
}

#[tokio::test]
async fn fewer_than_four_replicas_are_refused() {
    let (_network, home) = home().await;
    rewrite_genesis(&home, |genesis| genesis.replicas.truncate(3));
    assert_invalid_config(&home, &["3 replicas", "at least 4"]).await;
}

#[tokio::test]
async fn a_duplicate_key_in_the_genesis_is_refused() {
    let (_network, home) = home().await;
    rewrite_genesis(&home, |genesis| genesis.clients[0].transport_key = genesis.replicas[1].transport_key);
    assert_invalid_config(&home, &["appears twice", "genesis.toml"]).await;
}

#[tokio::test]
async fn a_key_that_is_not_in_the_genesis_is_refused() {
    for name in ["signing.key", "transport.key"] {
        let (_network, home) = home().await;
        replace_key(&home, name, &Keys::generate().unwrap().signing);
        assert_invalid_config(&home, &[name, "not the key that the genesis names for replica 0"]).await;
    }
}

#[tokio::test]
async fn a_malformed_key_file_is_refused_without_printing_it() {
    let (_network, home) = home().await;
    fs::write(home.join("keys/signing.key"), "ed25519-secret:c0ffee").unwrap();
    let (_, message) = run_pbftd(&home, &["start"]).await;
    assert!(!message.contains("c0ffee"), "a message must not show a key: {message}");
    assert_invalid_config(&home, &["signing.key", "malformed", "64 hexadecimal digits"]).await;
}

#[tokio::test]
async fn a_development_key_is_refused_outside_of_test_networks() {
    let (_network, home) = home().await;
    let mut seed = [0; 32];
    seed[..24].copy_from_slice(b"insecure development key");
    let development = SecretKey::from_seed(&seed);
    replace_key(&home, "signing.key", &development);
    rewrite_genesis(&home, |genesis| {
        genesis.replicas[0].signing_key = development.public();
        genesis.test_network = false;
    });
    assert_invalid_config(&home, &["development key", "not a test network", "pbft ceremony card"]).await;

    // A test network accepts the key.
    let genesis = rewrite_genesis(&home, |genesis| genesis.test_network = true);
    fs::remove_dir_all(home.join("data")).unwrap();
    initialise_data(&home, genesis.cluster_id(), development.public()).unwrap();
    assert_eq!(run_pbftd(&home, &["check"]).await.0, 0);
}

#[tokio::test]
async fn unknown_settings_are_refused_with_their_line() {
    let (_network, home) = home().await;
    let path = home.join("config.toml");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, format!("colour = \"red\"\n{text}")).unwrap();
    assert_invalid_config(&home, &["config.toml", "line 1", "colour"]).await;

    let path = home.join("genesis.toml");
    fs::write(&path, fs::read_to_string(&path).unwrap() + "\ncolour = \"red\"\n").unwrap();
    fs::write(home.join("config.toml"), text).unwrap();
    assert_invalid_config(&home, &["genesis.toml", "colour"]).await;
}

#[tokio::test]
async fn settings_that_contradict_each_other_are_refused_by_name() {
    let (_network, home) = home().await;
    let config: ReplicaConfig = toml::from_str(&fs::read_to_string(home.join("config.toml")).unwrap()).unwrap();
    let write = |change: fn(&mut ReplicaConfig)| {
        let mut config = config.clone();
        change(&mut config);
        write_toml(&home.join("config.toml"), &config);
    };
    write(|config| config.replica = ReplicaId(9));
    assert_invalid_config(&home, &["replica = 9 is not in the genesis"]).await;
    write(|config| config.listen_clients = Some(config.listen));
    assert_invalid_config(&home, &["listen and listen_clients must be different ports"]).await;
    write(|config| config.replicas.truncate(3));
    assert_invalid_config(&home, &["3 addresses", "4 replicas"]).await;
    write(|config| config.timing.heartbeat = config.timing.base_timeout);
    assert_invalid_config(&home, &["timing.heartbeat"]).await;
    write(|config| config.timing.idle_checkpoint = Duration::ZERO);
    assert_invalid_config(&home, &["timing.idle_checkpoint"]).await;
    write(|config| config.limits.body_bytes = 1);
    assert_invalid_config(&home, &["limits.body_bytes"]).await;
}

#[tokio::test]
async fn missing_files_are_named() {
    for name in ["config.toml", "genesis.toml", "keys/signing.key"] {
        let (_network, home) = home().await;
        fs::remove_file(home.join(name)).unwrap();
        assert_invalid_config(&home, &[name]).await;
    }
}

/// The message must not suggest `--rejoin`, which would cost the replica its vote for good.
#[tokio::test]
async fn an_unreadable_data_directory_is_not_treated_as_a_lost_journal() {
    let (_network, home) = home().await;
    fs::remove_dir_all(home.join("data")).unwrap();
    fs::write(home.join("data"), "a file").unwrap();
    let (code, message) = run_pbftd(&home, &["start"]).await;
    assert_eq!(code, CONFIGURATION, "{message}");
    assert!(message.contains("cannot read") && message.contains("data") && !message.contains("--rejoin"), "{message}");
}

#[tokio::test]
async fn an_occupied_port_is_refused() {
    let (network, home) = home().await;
    let _occupant = eventually("the port is free", async || std::net::UdpSocket::bind(network.address(replica(0))).ok()).await;
    for command in ["start", "check"] {
        assert_exits(&home, &[command], IO, &["already in use", "listen, listen_clients in config.toml"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_process_on_the_same_home_is_refused_and_the_first_keeps_running() {
    let mut network = Network::started(&Plan::of(4)).await;
    let client = network.client(0);
    client.wait_for_quorum(MAX_WAIT).await.unwrap();
    let id = replica(0);
    network.wait_for_report(&client, id, "runs", |_| Some(())).await;
    assert_exits(&network.home(id), &["start"], IO, &["in use by another process"]).await;
    let (code, message) = run_pbftd(&network.home(id), &["check"]).await;
    assert!(code == 0 && !message.contains("in use"), "its own lock and ports are no problem: {message}");
    assert!(network.is_running(id));
    network.wait_for_report(&client, id, "still responds", |_| Some(())).await;
}

#[tokio::test]
async fn r16_a_damaged_journal_is_refused() {
    let mut network = Network::started(&Plan::of(4)).await;
    let client = network.client(0);
    for number in 0..20 {
        let put = put_command(format!("key {number}"), "value");
        client.request(vec![put]).await.unwrap();
    }
    let id = replica(1);
    network.wait_for_report(&client, id, "has executed", |report| (report.executed.0 > 10).then_some(())).await;
    network.kill(id);
    let data = network.home(id).join("data");
    let names = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path());
    let segment = names.into_iter().find(|path| path.to_string_lossy().ends_with(".log")).expect("a segment");
    let mut bytes = fs::read(&segment).unwrap();
    // Valid frames follow this offset, so the damage cannot be a torn tail.
    bytes[600] ^= 1;
    fs::write(&segment, bytes).unwrap();
    assert_invalid_config(&network.home(id), &["journal-00000001.log, offset 512", "check the disk"]).await;
}

#[tokio::test]
async fn byzantine_strategies_are_refused_outside_of_test_networks() {
    let mut plan = Plan::of(4);
    plan.test_network = false;
    let network = Network::new(&plan).await;
    for strategy in ["equivocate", "mute", "double-vote"] {
        let (code, message) =
            run_to_exit(with_home(&network.home(replica(0)), pbft(), &["byzantine", "--strategy", strategy])).await;
        assert_eq!(code, CONFIGURATION, "{message}");
        assert!(message.contains("not marked as a test network"), "{message}");
    }
}

#[tokio::test]
async fn an_unknown_strategy_is_a_usage_error() {
    let (_network, home) = home().await;
    let (code, message) = run_to_exit(with_home(&home, pbft(), &["byzantine", "--strategy", "flatter"])).await;
    assert_eq!(code, USAGE, "{message}");
    assert!(message.contains("one of equivocate, belated, double-vote"), "{message}");
}
