//! The `pbft` command-line tool: creates networks, runs honest and Byzantine replicas, and acts as a client of a cluster.

mod commands;
mod help;
mod interrupt;
mod json;
mod keyring;
mod outcome;
mod propose;
mod public_keys;
mod replica_key;
mod session;

use clap::{CommandFactory, Parser, Subcommand};
use commands::{
    audit, doctor, drain, evidence, genesis, journal, keygen, kv, manual, replica, request, snapshot, status, top, version,
};
use pbft_os::command::{output, usage};

// jemalloc is faster than glibc's allocator and retains less memory (docs/internals/performance.md).
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Create, run and use Byzantine fault-tolerant clusters.
#[derive(Parser)]
#[command(name = "pbft", version, after_help = "The options --home, -o and --timeout may also precede the command.")]
#[command(help_template = help::TEMPLATE)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Demo(pbft_localnet::Demo),
    Devnet(pbft_localnet::Devnet),
    Testnet(pbft_localnet::Testnet),
    Ceremony(commands::ceremony::CeremonyCommand),
    Keygen(keygen::Keygen),
    Genesis(genesis::GenesisCommand),
    Call(commands::call::Call),
    Calls(commands::calls::Calls),
    Put(kv::Put),
    Get(kv::Get),
    Delete(kv::Delete),
    Cas(kv::Cas),
    Range(kv::Range),
    Txn(kv::Txn),
    Watch(kv::Watch),
    Lease(kv::LeaseCommand),
    Lock(kv::Lock),
    Elect(kv::Elect),
    Compact(kv::Compact),
    Purge(kv::Purge),
    History(kv::History),
    Joint(kv::JointCommand),
    Register(kv::Register),
    Secret(commands::secret::SecretCommand),
    Gateway(pbft_gateway::program::Gateway),
    Import(commands::import::Import),
    Request(request::RequestCommand),
    Receipt(commands::receipt::ReceiptCommand),
    Client(commands::client::ClientCommand),
    Account(commands::account::AccountCommand),
    Key(commands::key::KeyCommand),
    #[command(alias = "organization")]
    Organisation(commands::organisation::OrganisationCommand),
    Member(commands::member::MemberCommand),
    Operator(commands::operator::OperatorCommand),
    Change(commands::change::ChangeCommand),
    Proposal(commands::proposal::ProposalCommand),
    Status(status::Status),
    Doctor(doctor::Doctor),
    Drain(drain::Drain),
    Top(top::Top),
    Web(commands::web::Web),
    Evidence(evidence::EvidenceCommand),
    Journal(journal::JournalCommand),
    Audit(audit::AuditCommand),
    Snapshot(snapshot::SnapshotCommand),
    Backup(commands::backup::BackupCommand),
    Recover(commands::recover::Recover),
    Volume(commands::volume::VolumeCommand),
    Replica(replica::Replica),
    Byzantine(pbft_localnet::Byzantine),
    Service(commands::service::ServiceCommand),
    Sim(pbft_localnet::Sim),
    Bench(pbft_localnet::Bench),
    Man(manual::Man),
    Completions(manual::Completions),
    Version(version::Version),
}

fn main() -> std::process::ExitCode {
    pbft_os::before_first_temporary(interrupt::watch);
    let parsed = pbft_os::parse_command_line::<Arguments>();
    // The commands that keep a log name them there.
    if !matches!(parsed, Ok(Arguments { command: Command::Gateway(_) | Command::Replica(_) | Command::Byzantine(_) })) {
        pbft_os::unknown_variables().iter().for_each(|warning| output::print_warning(warning));
    }
    let arguments = match parsed {
        Ok(arguments) => arguments,
        Err(error) => return output::end(usage::end(&error)).into(),
    };
    let ended = match arguments.command {
        Command::Demo(command) => command.run(),
        Command::Devnet(command) => command.run(),
        Command::Testnet(command) => command.run(),
        Command::Ceremony(command) => command.run(),
        Command::Keygen(command) => command.run(),
        Command::Genesis(command) => command.run(),
        Command::Call(command) => command.run(),
        Command::Calls(command) => command.run(),
        Command::Put(command) => command.run(),
        Command::Get(command) => command.run(),
        Command::Delete(command) => command.run(),
        Command::Cas(command) => command.run(),
        Command::Range(command) => command.run(),
        Command::Txn(command) => command.run(),
        Command::Watch(command) => command.run(),
        Command::Lease(command) => command.run(),
        Command::Lock(command) => return command.run(),
        Command::Elect(command) => command.run(),
        Command::Compact(command) => command.run(),
        Command::Purge(command) => command.run(),
        Command::History(command) => command.run(),
        Command::Joint(command) => command.run(),
        Command::Register(command) => command.run(),
        Command::Secret(command) => command.run(),
        Command::Gateway(command) => command.run(),
        Command::Import(command) => command.run(),
        Command::Request(command) => command.run(),
        Command::Receipt(command) => command.run(),
        Command::Client(command) => command.run(),
        Command::Account(command) => command.run(),
        Command::Key(command) => command.run(),
        Command::Organisation(command) => command.run(),
        Command::Member(command) => command.run(),
        Command::Operator(command) => command.run(),
        Command::Change(command) => command.run(),
        Command::Proposal(command) => command.run(),
        Command::Status(command) => command.run(),
        Command::Doctor(command) => command.run(),
        Command::Drain(command) => command.run(),
        Command::Top(command) => command.run(),
        Command::Web(command) => command.run(),
        Command::Evidence(command) => command.run(),
        Command::Journal(command) => command.run(),
        Command::Audit(command) => command.run(),
        Command::Snapshot(command) => command.run(),
        Command::Backup(command) => command.run(),
        Command::Recover(command) => command.run(),
        Command::Volume(command) => command.run(),
        Command::Replica(command) => command.run(),
        Command::Byzantine(command) => command.run(),
        Command::Service(command) => command.run(),
        Command::Sim(command) => command.run(),
        Command::Bench(command) => command.run(),
        Command::Man(command) => command.run(&Arguments::command()),
        Command::Completions(command) => command.run(&Arguments::command()),
        Command::Version(command) => command.run(),
    };
    output::end(ended).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_lists_each_command_once_on_a_short_line() {
        let mut command = Arguments::command();
        let help = command.render_long_help().to_string();
        let (overview, _) = help.split_once("Options:").unwrap();
        let mut listed: Vec<&str> = overview.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
        let mut commands: Vec<&str> = command.get_subcommands().map(clap::Command::get_name).collect();
        listed.sort_unstable();
        commands.sort_unstable();
        assert_eq!(listed, commands);
        assert_eq!(overview.lines().find(|line| line.len() > 80), None);
    }
}
