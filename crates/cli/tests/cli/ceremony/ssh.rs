//! Operators whose keys were made by OpenSSH's `ssh-keygen`, or are held by its `ssh-agent`.

use super::approvals::{approve, post};
use super::{CARDS, Founders, adopt, signing_key};
use crate::harness::{Shell, assert_contains, eventually, is_installed};
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};

/// An agent that refuses whenever it would have to ask for confirmation.
pub struct Agent(Child);

impl Agent {
    pub fn start(shell: &Shell) -> (Self, Shell) {
        let (socket, mut command) = (shell.path("agent"), Command::new("ssh-agent"));
        command.args(["-D", "-a"]).arg(&socket).envs([("SSH_ASKPASS", "false"), ("SSH_ASKPASS_REQUIRE", "force")]);
        let agent = Self(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
        eventually("the agent", || UnixStream::connect(&socket).ok());
        (agent, shell.with("SSH_AUTH_SOCK", socket))
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn operators_sign_proposals_and_requests_with_a_passphrase_or_through_the_agent() {
    if !is_installed("ssh-agent") {
        return;
    }
    let (founders, shell) = Founders::new("replica,client");
    let (_agent, with_agent) = Agent::start(&shell);
    with_agent.script("ssh-keygen -t ed25519 -N '' -f held; ssh-add held; ssh-keygen -t ed25519 -a 1 -N 'two words' -f locked");
    shell.write("passphrase", "two words\r\n");
    let with_passphrase = shell.with("PBFT_PASSPHRASE_FILE", "passphrase");
    shell.script("ssh-keygen -t ed25519 -a 1 -N 'two words' -Z 3des-cbc -f old");
    with_passphrase.succeed("ceremony card three --roles operator --operator-key old");
    with_agent.succeed("ceremony card one --roles operator --operator-key held.pub");
    with_passphrase.succeed("ceremony card two --roles operator --operator-key locked");
    shell.script("cmp held.pub one/operator/keys/signing.key; cmp locked two/operator/keys/signing.key");
    shell.succeed(&format!("ceremony combine {CARDS} one/one.card two/two.card --open"));
    ["one", "two"].iter().for_each(|name| drop(shell.succeed(&adopt(&shell, "cluster.toml", name))));
    let _network = founders.start(&shell);

    shell.succeed("change quota 1GiB --home alpha/client");
    let sign = |name| format!("proposal sign proposal-1.toml --home {name}/operator");
    assert_contains(shell.fail(&sign("one"), 3, "KeyUnavailable"), "SSH_AUTH_SOCK is not set");
    assert_contains(shell.with("PBFT_PASSPHRASE_FILE", "held.pub").fail(&sign("two"), 3, "KeyUnavailable"), "passphrase is wrong");
    assert_eq!(with_agent.succeed(&sign("one"))["approved"], false);
    assert_eq!(with_passphrase.succeed(&sign("two"))["approved"], true);
    with_agent.succeed("proposal submit proposal-1.toml --home one/operator");
    assert_eq!(shell.succeed("member list --home alpha/client")["quota_bytes"], 1 << 30);

    shell.succeed("ceremony card shop --roles client");
    let id = post(&with_passphrase, "client add shop/shop.card --post --home two/operator");
    assert!(approve(&with_agent, &id, "one"));
    with_passphrase.succeed(&format!("client name {} shop --home two/operator", signing_key(&shell, "shop/client")));
    with_agent.script("ssh-add -c held");
    assert_contains(with_agent.fail("client revoke shop --home one/operator", 4, "BadSignature"), "ssh-agent refused to sign");
    with_agent.script("ssh-add -D; ssh-keygen -p -P 'two words' -N '' -f locked; ssh-add locked");
    assert_contains(with_agent.fail("client list --home one/operator", 3, "KeyUnavailable"), "does not hold this key");
    // The agent spares the passphrase of a key that it holds.
    assert_eq!(with_agent.succeed("client revoke shop --home two/operator")["suspended"], true);
}

#[test]
fn unsuitable_openssh_keys_are_named_and_nothing_is_created() {
    if !is_installed("ssh-keygen") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    shell.script("ssh-keygen -t ecdsa -N '' -f ecdsa; ssh-keygen -t ed25519 -N '' -f open; chmod 644 open; cat *.pub > several");
    shell.write("fido", "sk-ssh-ed25519@openssh.com AAAAGnNrLXNzaC1lZDI1NTE5QG9wZW5zc2guY29tAAAAIFhmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmAAAABHNzaDo=");
    for (file, cause) in
        [("ecdsa", "type ecdsa"), ("fido", "FIDO"), ("open", "chmod 600"), ("several", "several lines"), ("no", "unreadable")]
    {
        assert_contains(
            shell.fail(&format!("ceremony card one --roles operator --operator-key {file}"), 3, "Configuration"),
            cause,
        );
    }
    assert!(!shell.path("one").exists());
}
