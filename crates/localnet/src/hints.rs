//! The commands that a new test network suggests.

/// Command lines that use the network through the client's `home`. Only the store's operations are known here.
pub(crate) fn sample_calls(program: &str, home: &str, is_store: bool) -> Vec<String> {
    let command = |verb: &str, rest: &str| format!("{program} {verb} --home {home}{rest}");
    let mut commands = if is_store {
        vec![command("put", " colour blue"), command("get", " colour")]
    } else {
        vec![command("call", " OPERATION"), command("call", " --read OPERATION")]
    };
    commands.push(command("status", ""));
    commands
}
