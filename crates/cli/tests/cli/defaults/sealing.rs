//! Tests to whom `pbft secret` gives a secret or a value's key (R38).

use super::with_store;
use crate::harness::{Network, assert_contains};
use pbft_services::kv::SealedFormat;

const AS_OPERATOR: &str = "--home net/operator";

#[test]
fn r38_neither_a_shared_secret_nor_a_revealed_key_gives_away_more_than_was_meant() {
    let mut network = Network::start_with_store(Some("wrong-replier"), 5);
    let secret = network.succeed("secret create")["secret"].as_str().unwrap().to_owned();
    only_authorised_keys_get_a_secret(&network, &secret);
    only_a_key_that_forges_nothing_is_revealed(&network, &secret);

    network.kill_all();
    network.shell().fail(&format!("secret share {secret} --to own.toml --timeout 300ms"), 5, "NoQuorum");
    network.succeed(&format!("secret share {secret} --to own.toml --unchecked"));
}

fn only_authorised_keys_get_a_secret(network: &Network, secret: &str) {
    let share = |file: &str| format!("secret share {secret} --to {file}");
    network.redirect("key show", "own.toml");
    network.redirect(&format!("key show {AS_OPERATOR}"), "operator.toml");
    network.refuse(&share("operator.toml"), "IsOperator");

    network.redirect("keygen --output newcomer --join net/client-0", "new.toml");
    network.refuse(&share("new.toml"), "UnknownClient");
    let client = network.succeed(&format!("client add new.toml {AS_OPERATOR}"))["client"].clone();
    network.succeed(&share("new.toml"));
    let held_by_operator = network.succeed(&format!("secret create {AS_OPERATOR}"))["secret"].clone();
    network.succeed(&format!("secret share {} --to new.toml {AS_OPERATOR}", held_by_operator.as_str().unwrap()));

    network.redirect("key rotate-transport --home newcomer", "rotated.toml");
    network.succeed(&format!("client rotate rotated.toml {AS_OPERATOR}"));
    network.refuse(&share("new.toml"), "ReplacedKey");
    network.succeed(&share("rotated.toml"));

    network.succeed(&format!("client revoke {} {AS_OPERATOR}", client.as_str().unwrap()));
    network.refuse(&share("rotated.toml"), "Revoked");

    network.redirect("key show --home net/client-1", "second.toml");
    network.succeed(&share("second.toml"));
    let second = network.succeed("key show --home net/client-1")["signing_key"].clone();
    network.succeed(&format!("account suspend {} --home net/client-1", second.as_str().unwrap()));
    let refused = network.line(&share("second.toml"));
    assert_eq!((refused.code, refused.text()), (4, ""));
    assert_contains(refused.stderr, "is suspended or revoked");
}

fn only_a_key_that_forges_nothing_is_revealed(network: &Network, secret: &str) {
    let stored_format = |key: &str| {
        let entry = with_store(network, async |store| store.as_stored().get(key).await.unwrap().unwrap());
        SealedFormat::of_value(&entry.value)
    };
    network.succeed(&format!("account seal deals/ --secret {secret} --contact alpha {AS_OPERATOR}"));
    network.succeed("put deals/old first --receipt old");
    assert_eq!(stored_format("deals/old"), Some(SealedFormat::V1));
    network.refuse("secret reveal old deals/old", "ForgeableValue");

    network.succeed(&format!("change version --service-version 6 {AS_OPERATOR}"));
    network.succeed("put deals/new second --receipt new");
    assert_eq!(stored_format("deals/new"), Some(SealedFormat::V2));
    assert_eq!(network.succeed("get deals/old")["value"], "first");
    for (file, options, value) in [("old", " --allow-forgery", "first"), ("new", "", "second")] {
        let revealed = network.succeed(&format!("secret reveal {file} deals/{file}{options}"));
        let shown = network.succeed(&format!("receipt verify {file} --value-key {}", revealed["value_key"].as_str().unwrap()));
        assert_eq!(shown["revealed"]["value"], value);
    }
}
