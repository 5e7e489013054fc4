//! Confines a program with Linux's Landlock, so that a flaw in it does not expose its replica (R40).
//!
//! The program may read all files except those that `secrets` finds, because its interpreter and its libraries can be anywhere.
//! It may write only in its temporary folder, and reach no port, socket or process outside. An older kernel enforces a part of that.

mod readable;
mod secrets;

use crate::command::ProgramCommand;
use landlock::{
    ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr, RulesetCreated, RulesetCreatedAttr, RulesetError, Scope,
    path_beneath_rules,
};
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use std::process::{Child, Command};
use std::sync::LazyLock;
use std::{io, thread};

/// The newest version of Landlock whose restrictions have been tested with real programs.
const TESTED: ABI = ABI::V10;
/// The only devices that a program may open.
const DEVICES: [&str; 5] = ["/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"];
/// Landlock limits what these allow. Root needs the first for a program in another user's folder. A systemd unit may grant the
/// second, and forbid the call that would drop it.
const KEPT_CAPABILITIES: CapabilitySet = CapabilitySet::DAC_OVERRIDE.union(CapabilitySet::NET_BIND_SERVICE);

/// The version of Landlock that confines programs on this machine, or 0 if there is none.
pub fn landlock_version() -> u32 {
    static VERSION: LazyLock<u32> = LazyLock::new(|| {
        let probe = || ruleset().and_then(RulesetCreated::restrict_self).map_err(io::Error::other);
        on_own_thread(probe).map_or(0, |status| ABI::from(status.landlock) as u32)
    });
    *VERSION
}

/// Starts the process of a program. The thread that shared its confinement has ended when this returns.
pub(crate) fn spawn(process: &mut Command, command: &ProgramCommand) -> io::Result<Child> {
    let rules = rules(command).map_err(io::Error::other)?;
    on_own_thread(|| {
        drop_capabilities()?;
        rules.restrict_self().map_err(io::Error::other)?;
        process.spawn()
    })
}

/// A restriction binds the calling thread and its children for good.
fn on_own_thread<T: Send>(action: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("program-start".to_owned()).spawn_scoped(scope, action)?;
        thread.join().map_err(|_| io::Error::other("the thread that confines the program panicked"))?
    })
}

/// A ruleset that forbids all that this kernel can.
fn ruleset() -> Result<RulesetCreated, RulesetError> {
    Ruleset::default()
        .handle_access(AccessFs::from_all(TESTED))?
        .handle_access(AccessNet::from_all(TESTED))?
        .scope(Scope::from_all(TESTED))?
        .create()
}

fn rules(command: &ProgramCommand) -> Result<RulesetCreated, RulesetError> {
    // Interpreters list a folder to find their modules, also one that holds a secret.
    let mut rules = ruleset()?
        .add_rules(path_beneath_rules(["/"], AccessFs::ReadDir))?
        .add_rules(path_beneath_rules(DEVICES, AccessFs::ReadFile | AccessFs::WriteFile))?
        .add_rules(path_beneath_rules(command.temporary_folder(), AccessFs::from_all(TESTED)))?;
    let secrets = secrets::find(&command.homes, &command.directory);
    let readable = readable::all_except(&secrets, &command.directory);
    for rule in path_beneath_rules(readable, AccessFs::from_read(TESTED)) {
        // The kernel takes no rule for some special files. They stay unreadable.
        let _ = (&mut rules).add_rule(rule?);
    }
    Ok(rules)
}

/// With root's capabilities, a program could read the replica's environment or load code into the kernel, in spite of Landlock.
fn drop_capabilities() -> io::Result<()> {
    let mut sets = capabilities(None)?;
    if KEPT_CAPABILITIES.contains(sets.permitted) {
        return Ok(());
    }
    sets.effective &= KEPT_CAPABILITIES;
    sets.permitted &= KEPT_CAPABILITIES;
    sets.inheritable &= KEPT_CAPABILITIES;
    Ok(set_capabilities(None, sets)?)
}
