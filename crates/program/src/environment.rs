//! The environment variables of a program (R40).

use pbft_message::FIXED_ENVIRONMENT_PROTOCOL;
use std::env;
use std::ffi::OsString;
use std::path::Path;

/// The variables with which an interpreter finds its files. A program always inherits them.
const SEARCH_PATHS: [&str; 17] = [
    "PATH",
    "HOME",
    "LD_LIBRARY_PATH",
    "PYTHONPATH",
    "PYTHONHOME",
    "PYTHONDONTWRITEBYTECODE",
    "VIRTUAL_ENV",
    "GOROOT",
    "GOPATH",
    "GOMODCACHE",
    "NODE_PATH",
    "JAVA_HOME",
    "CLASSPATH",
    "GEM_HOME",
    "GEM_PATH",
    "PERL5LIB",
    "DOTNET_ROOT",
];
const LOCALE: [(&str, &str); 3] = [("TZ", "UTC"), ("LANG", "C.UTF-8"), ("LC_ALL", "C.UTF-8")];
const HASH_SEEDS: [(&str, &str); 2] = [("PYTHONHASHSEED", "0"), ("PERL_HASH_SEED", "0")];

/// The source of the settings that can change a program's outcomes: the time zone, the locale and the seeds of hash tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Environment {
    /// The time zone and the locale are the replica's, and the seeds are random.
    Inherited,
    /// All are the same at every replica.
    Fixed,
    /// Like `Fixed`, but the seeds are random. A trial uses it to find outcomes that depend on the order of a set.
    RandomSeeds,
}

impl Environment {
    pub(crate) const fn of_protocol(version: u16) -> Self {
        if version >= FIXED_ENVIRONMENT_PROTOCOL { Self::Fixed } else { Self::Inherited }
    }

    /// All variables of a program.
    pub(crate) fn variables(self, temporary_folder: Option<&Path>) -> Vec<(&'static str, OsString)> {
        let inherited = |name| Some((name, env::var_os(name)?));
        let fixed = |(name, value)| (name, OsString::from(value));
        let mut variables = Vec::from_iter(SEARCH_PATHS.into_iter().filter_map(inherited));
        match self {
            Self::Inherited => variables.extend(LOCALE.into_iter().filter_map(|(name, _)| inherited(name))),
            Self::Fixed => variables.extend(LOCALE.into_iter().chain(HASH_SEEDS).map(fixed)),
            Self::RandomSeeds => variables.extend(LOCALE.map(fixed)),
        }
        if let Some(folder) = temporary_folder {
            variables.push(("TMPDIR", folder.into()));
            // Through the user's own build cache, a program could alter what that user compiles later.
            variables.push(("GOCACHE", folder.join("go-build").into()));
            // Java ignores TMPDIR.
            variables.push(("JAVA_TOOL_OPTIONS", format!("-Djava.io.tmpdir=\"{}\"", folder.display()).into()));
        }
        variables
    }
}
