//! Names the environment variables that look like ours but have no effect. A misspelt one could leave a protection off.

use strsim::jaro_winkler;

/// The variables of both programs, which often share an environment. A name that ends with an underscore is a prefix.
const KNOWN: [&str; 38] = [
    "PBFT_BACKUP_KEEP",
    "PBFT_BACKUP_KEEP_DAILY",
    "PBFT_BACKUP_METRICS_FILE",
    "PBFT_BACKUP_RECIPIENTS",
    "PBFT_BACKUP_REPOSITORY",
    "PBFT_BACKUP_STAGING",
    "PBFT_BACKUP_UNENCRYPTED",
    "PBFT_CLIENT_CONFIG_",
    "PBFT_CONFIG_",
    "PBFT_GATEWAY_ADVERTISE_CLIENT_URLS",
    "PBFT_GATEWAY_ALLOW_UNAUTHENTICATED",
    "PBFT_GATEWAY_AUTO_COMPACTION_MODE",
    "PBFT_GATEWAY_AUTO_COMPACTION_RETENTION",
    "PBFT_GATEWAY_CERT_FILE",
    "PBFT_GATEWAY_CLIENT_CERT_AUTH",
    "PBFT_GATEWAY_CLIENT_CRL_FILE",
    "PBFT_GATEWAY_FORMAT",
    "PBFT_GATEWAY_KEY_FILE",
    "PBFT_GATEWAY_LISTEN",
    "PBFT_GATEWAY_LISTEN_CLIENT_URLS",
    "PBFT_GATEWAY_LISTEN_METRICS_URLS",
    "PBFT_GATEWAY_MAX_MEMORY",
    "PBFT_GATEWAY_MAX_REQUEST_BYTES",
    "PBFT_GATEWAY_MAX_TXN_OPS",
    "PBFT_GATEWAY_TLS_MIN_VERSION",
    "PBFT_GATEWAY_TRUSTED_CA_FILE",
    "PBFT_GATEWAY_WATCH_PROGRESS_NOTIFY_INTERVAL",
    "PBFT_HOME",
    "PBFT_HTTP",
    "PBFT_LISTEN",
    "PBFT_LISTEN_CLIENTS",
    "PBFT_LOCK_KEY",
    "PBFT_LOCK_TOKEN",
    "PBFT_LOG",
    "PBFT_LOG_FORMAT",
    "PBFT_PASSPHRASE_FILE",
    "PBFT_SECRET_FILE",
    "PBFT_TIMEOUT",
];
/// The variables of the project's tests and build scripts, which the programs inherit.
const OF_DEVELOPMENT: [&str; 9] = [
    "PBFT_BIN",
    "PBFT_BINARIES",
    "PBFT_CI_CACHE",
    "PBFT_ETCD_",
    "PBFT_FAIL_POINT",
    "PBFT_PORT",
    "PBFT_RELEASED",
    "PBFT_TEST_",
    "PBFT_WRITE_DOCS",
];

/// A warning for each unknown variable of this process. None shows a value, which may be a secret.
#[doc(hidden)]
pub fn unknown_variables() -> Vec<String> {
    std::env::vars_os().filter_map(|(name, value)| warning(&name.to_string_lossy(), &value.to_string_lossy())).collect()
}

fn warning(name: &str, value: &str) -> Option<String> {
    let upper = name.to_ascii_uppercase();
    let (prefix, _) = upper.split_once('_')?;
    let is_known = |known: &&str| name == *known || (known.ends_with('_') && name.starts_with(known));
    if !["PBFT", "PBFTD", "PBTF"].contains(&prefix)
        || KNOWN.iter().chain(&OF_DEVELOPMENT).any(is_known)
        || is_of_kubernetes(name, value)
    {
        return None;
    }
    let nearest = KNOWN.iter().max_by(|left, right| jaro_winkler(left, &upper).total_cmp(&jaro_winkler(right, &upper)))?;
    Some(format!("the variable {} is unknown and has no effect; the nearest known one is {nearest}", name.escape_debug()))
}

/// Whether Kubernetes has set the variable for a service whose name begins with pbft.
fn is_of_kubernetes(name: &str, value: &str) -> bool {
    let has_port_number = name.rsplit_once("_PORT_").is_some_and(|(_, rest)| rest.starts_with(|char: char| char.is_ascii_digit()));
    let is_link = name.ends_with("_PORT") && value.contains("://");
    name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT") || has_port_number || is_link
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_variable_is_named_with_the_nearest_known_one() {
        for (name, nearest) in [
            ("PBFT_BACKUP_RECIPIENT", "PBFT_BACKUP_RECIPIENTS"),
            ("pbft_backup_recipients", "PBFT_BACKUP_RECIPIENTS"),
            ("PBFT_GATEWAY_TRUSTED_CA", "PBFT_GATEWAY_TRUSTED_CA_FILE"),
            ("PBFT_CONFG_LISTEN", "PBFT_CONFIG_"),
            ("PBFTD_HOME", "PBFT_HOME"),
        ] {
            let expected = format!("the variable {name} is unknown and has no effect; the nearest known one is {nearest}");
            assert_eq!(warning(name, "secret"), Some(expected));
        }
    }

    #[test]
    fn known_variables_and_those_of_kubernetes_pass() {
        let of_services = ["PBFT_SERVICE_HOST", "PBFT_GATEWAY_SERVICE_PORT_ETCD", "PBFT_PORT", "PBFT_A_PORT_7100_UDP_ADDR"];
        for name in ["JAVA_HOME", "PBFT_HOME", "PBFT_CONFIG_LISTEN"].iter().chain(&of_services) {
            assert_eq!(warning(name, "udp://10.0.0.1:7100"), None);
        }
        assert!(warning("PBFT_GATEWAY_PORT", "2379").is_some());
    }
}
