//! The names of the roles on the command line.

use crate::ceremony::Role;
use clap::ValueEnum;
use clap::builder::{EnumValueParser, TypedValueParser};

#[derive(Clone, Copy, ValueEnum)]
enum RoleName {
    /// A replica stores the data and votes.
    Replica,
    /// An operator can add and revoke clients, and a majority of them can replace replicas.
    Operator,
    /// A client reads and writes, or runs a gateway.
    Client,
}

/// Parses the name of a role, and lists the roles in the help.
pub fn role_parser() -> impl TypedValueParser<Value = Role> {
    EnumValueParser::<RoleName>::new().map(|name| match name {
        RoleName::Replica => Role::Replica,
        RoleName::Operator => Role::Operator,
        RoleName::Client => Role::Client,
    })
}
