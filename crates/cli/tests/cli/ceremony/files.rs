//! Mistakes and forgeries in cards and cluster files.

use super::{CARDS, Founders, adopt, signing_key};
use crate::harness::assert_contains;
use serde_json::json;

#[test]
fn a_clients_card_is_never_taken_for_a_replicas() {
    let (_founders, shell) = Founders::new("replica");
    shell.succeed("ceremony card shop --roles client");
    shell.fail("genesis add draft.toml replica shop/shop.card", 3, "WrongRole");
    shell.fail("genesis add draft.toml client alpha/alpha.card", 3, "WrongRole");
    assert_contains(
        shell.fail(&format!("ceremony combine {}", CARDS.replace("delta", "shop")), 3, "Configuration"),
        "names 3 replicas",
    );
    shell.write("edited.card", shell.read("shop/shop.card").replace("client", "replica"));
    assert_contains(
        shell.fail(&format!("ceremony combine {CARDS} edited.card"), 3, "Configuration"),
        "changed after it was signed",
    );

    assert_contains(shell.fail(&format!("ceremony combine {CARDS} shop/shop.card"), 3, "Configuration"), "--open");
    shell.succeed(&format!("ceremony combine {CARDS} shop/shop.card --open"));
    let (client, replica) = (signing_key(&shell, "shop/client"), signing_key(&shell, "delta/replica"));
    shell.write("cluster.toml", shell.read("cluster.toml").replacen(&client, &replica, 1).replacen(&replica, &client, 1));
    assert_contains(
        shell.fail("ceremony show cluster.toml", 3, "Configuration"),
        "the client of shop is listed among the replicas",
    );
}

#[test]
fn any_change_to_the_cluster_file_changes_its_words_and_is_pointed_out() {
    let (founders, shell) = Founders::new("replica,operator");
    assert_eq!(shell.succeed(&format!("ceremony combine {CARDS} --accounts"))["warnings"], json!([]));
    let explicit = shell.succeed(&format!("ceremony combine {CARDS} --founder-accounts"));
    assert_eq!(shell.succeed(&format!("ceremony combine {CARDS}")), explicit);
    assert_contains(shell.line(&format!("ceremony combine {CARDS} --open")).stderr, "any one client can read and erase");
    let (genuine, command) = (shell.read("cluster.toml"), adopt(&shell, "cluster.toml", "alpha"));
    shell.succeed("keygen --output stranger");
    for (from, to, sign) in [
        (&*founders.addresses[1].to_string(), "127.0.0.1:1", "the replica of beta has another address"),
        (&signing_key(&shell, "beta/operator"), &signing_key(&shell, "stranger"), "is on no card"),
        ("test_network = false", "test_network = true", "TEST network"),
        ("max_clients = 10000", "max_clients = 9", "max_clients = 9"),
        ("\"wan\"", "\"lan\"", "a single site"),
    ] {
        shell.write("cluster.toml", genuine.replacen(from, to, 1));
        assert_contains(shell.succeed("ceremony show cluster.toml").to_string(), sign);
        shell.fail(&command, 1, "NotConfirmed");
    }
    shell.fail("ceremony adopt cluster.toml alpha", 2, "Usage");
    shell.write("cluster.toml", genuine.replace(" (store", "\u{a0}(store"));
    assert_contains(shell.fail(&command, 3, "Configuration"), "special space");
    assert_eq!(shell.script("ls alpha/replica"), "data\nkeys");

    shell.write("cluster.toml", format!("\u{feff}{}", genuine.replace('\n', "\r\n")));
    assert_eq!(shell.succeed(&command)["homes"], json!(["alpha/replica", "alpha/operator"]));
}

#[test]
fn an_organisation_notices_a_card_that_only_has_its_name() {
    let (_founders, shell) = Founders::new("replica");
    shell.succeed("ceremony card alpha --address 127.0.0.1:1 --output impostor");
    assert_contains(shell.fail(&format!("ceremony combine {CARDS} impostor/alpha.card"), 3, "Configuration"), "two cards");
    shell.succeed(&format!("ceremony combine {}", CARDS.replace("alpha/", "impostor/")));
    shell.fail(&adopt(&shell, "cluster.toml", "alpha"), 3, "NoCard");

    shell.succeed("ceremony card alpha --roles operator --output impostor");
    shell.succeed(&format!("ceremony combine {CARDS} impostor/alpha.card"));
    assert_contains(shell.line(&adopt(&shell, "cluster.toml", "alpha")).stderr, "another card with your name has the operator");

    shell.succeed("ceremony card alpha --roles replica --address 127.0.0.1:1 --output impostor");
    shell.script("echo '[[cards]]' >> cluster.toml; sed 's/^\\[/[cards./' impostor/alpha.card >> cluster.toml");
    assert_contains(shell.line("ceremony show cluster.toml").stderr, "alpha has a further replica");
}

#[test]
fn a_repeated_ceremony_corrects_an_address_and_keeps_keys_and_own_settings() {
    let (_founders, shell) = Founders::new("replica,client");
    let first = shell.succeed(&format!("ceremony combine {CARDS} --open"));
    shell.succeed(&adopt(&shell, "cluster.toml", "beta"));
    shell.write("beta/replica/config.toml", shell.read("beta/replica/config.toml") + "[limits]\npipeline = 3\n");
    let card = "ceremony card beta --roles replica,client --address 127.0.0.1:1 --client-address 127.0.0.1:2";
    assert_eq!(shell.succeed(card)["created"], json!([]));
    assert_contains(shell.line(card).text(), "Kept the existing keys in beta/replica.\nKept the existing keys in beta/client.\n");
    assert_eq!(shell.succeed(&format!("ceremony combine {CARDS} --open"))["cluster_id"], first["cluster_id"]);
    assert_contains(shell.line(&adopt(&shell, "cluster.toml", "beta")).stderr, "changes to 127.0.0.1:2");
    let config = pbft_node::Home::load(&shell.path("beta/replica")).unwrap().config;
    assert_eq!((config.listen.port(), config.listen_clients.unwrap().port(), config.limits.pipeline), (1, 2, 3));
    assert_eq!(pbft_client::ClientHome::load(shell.path("beta/client")).unwrap().config.addresses[1], "127.0.0.1:2");

    shell.succeed(&format!("ceremony combine {CARDS} --name other --open"));
    shell.fail(&adopt(&shell, "cluster.toml", "beta/client"), 3, "Foreign");
    shell.script("mv beta/client moved");
    assert_contains(shell.fail(card, 3, "Configuration"), "beta/client is missing");
}

#[test]
fn a_wrong_setting_from_the_environment_is_reported_with_its_variable() {
    let (_founders, shell) = Founders::new("replica,client");
    shell.succeed(&format!("ceremony combine {CARDS} --open"));
    shell.succeed(&adopt(&shell, "cluster.toml", "alpha"));
    for (command, variable, value) in [
        ("snapshot restore none --home alpha/replica", "PBFT_CONFIG_LIMITS__PIPELIME", "4"),
        ("snapshot restore none --home alpha/replica", "PBFT_CONFIG_STORAGE__CACHE_BYTES", "64M"),
        ("snapshot restore none --home alpha/replica", "PBFT_CONFIG_TIMING__HEARTBEAT", "1h"),
        ("get key --home alpha/client", "PBFT_CLIENT_CONFIG_REPLICAS", "127.0.0.1:1,127.0.0.1:2"),
    ] {
        let outcome = shell.with(variable, value).line(command);
        assert_eq!(outcome.code, 3);
        assert_contains(outcome.stderr, variable);
    }
    let outcome = shell.with("PBFT_CONFIG_LIMITS_PIPELINE", "4").line("snapshot restore none --home alpha/replica");
    assert_contains(outcome.stderr, "two underscores separate a table from its key");
    let outcome = shell.with("PBFT_CONFIG_REPLICA", "first").line("snapshot restore none --home alpha/replica");
    assert!(outcome.stderr.contains("PBFT_CONFIG_REPLICA") && !outcome.stderr.contains("underscores"), "{}", outcome.stderr);
}

#[test]
fn a_card_or_cluster_file_that_mail_has_changed_is_refused_with_advice() {
    let (_founders, shell) = Founders::new("replica,operator");
    shell.succeed(&format!("ceremony combine {CARDS} --open"));
    let (card, other_cards) = CARDS.split_once(' ').unwrap();
    for mailer in ["sed 's/^/> /'", "fold -w 72"] {
        shell.script(&format!("cat {card} | {mailer} > mailed.card; cat cluster.toml | {mailer} > mailed.toml"));
        for (command, file) in [
            ("ceremony show mailed.toml".to_owned(), "mailed.toml"),
            (format!("ceremony combine mailed.card {other_cards} --open"), "mailed.card"),
        ] {
            let message = shell.line(&command).stderr;
            assert!(message.contains(&format!("{file}: line ")) && message.contains("ask for it as an attachment"), "{message}");
        }
    }
}
