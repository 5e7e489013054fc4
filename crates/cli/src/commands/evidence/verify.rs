//! `pbft evidence verify`: checks an evidence file offline against a genesis.

use pbft_ceremony::Names;
use pbft_command::client_home::find_genesis;
use pbft_command::failure::Failure;
use pbft_command::input::input_name;
use pbft_command::output::{FormatOption, by_ok, print_text};
use pbft_crypto::{Digest, PublicKey};
use pbft_diagnosis::evidence::{Proof, file};
use pbft_files::ReadError;
use pbft_message::{Chain, Genesis};
use pbft_options::find_names;
use pbft_process::ExitCode;
use serde::Serialize;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(clap::Args)]
pub struct Verify {
    /// An evidence file written by `pbft evidence list`, `pbft evidence export` or `pbft audit`, or any text that quotes
    /// the form of `export --text`; `-` reads standard input.
    file: PathBuf,
    /// The genesis of the cluster.
    #[arg(long, value_name = "FILE", required_unless_present = "home")]
    genesis: Option<PathBuf>,
    /// A directory that contains the cluster's genesis.toml.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: Option<PathBuf>,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Output {
    ok: bool,
    /// The cluster id in the file.
    cluster_id: Option<Digest>,
    accused: Option<u32>,
    kind: Option<&'static str>,
    /// The epoch in which `accused` is the replica's id, and its signing key. Only for valid evidence.
    epoch: Option<u64>,
    accused_key: Option<PublicKey>,
    reason: String,
}

impl Verify {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.verify().map(|output| by_ok(output.ok, output)), show)
    }

    fn verify(&self) -> Result<Output, Failure> {
        let genesis = find_genesis(self.genesis.as_deref(), self.home.as_deref())?;
        match file::read(&self.file) {
            Ok(bytes) => Ok(verify_bytes(&find_names(self.genesis.as_deref(), self.home.as_deref()), genesis, &bytes)),
            Err(ReadError::Io(error)) => Err(Failure::io(format!("cannot read {}: {error}", input_name(&self.file)))),
            Err(error) => Ok(not_evidence(&error.to_string())),
        }
    }
}

fn not_evidence(cause: &str) -> Output {
    Output {
        ok: false,
        cluster_id: None,
        accused: None,
        kind: None,
        epoch: None,
        accused_key: None,
        reason: format!("not an evidence file: {cause}"),
    }
}

fn verify_bytes(names: &Names, genesis: Genesis, bytes: &[u8]) -> Output {
    let (cluster, evidence, hand_offs) = match file::decode(bytes) {
        Ok(decoded) => decoded,
        Err(error) => return not_evidence(&error),
    };
    let (accused, kind) = (Some(evidence.accused().0.0), Some(evidence.kind().name()));
    let output = |ok, reason| Output { ok, cluster_id: Some(cluster), accused, kind, epoch: None, accused_key: None, reason };
    let here = genesis.cluster_id();
    if cluster != here {
        let reason = format!("the evidence is for cluster {cluster}, but the genesis is for cluster {here}");
        return output(false, reason);
    }
    let chain = match Chain::new(Arc::new(genesis)).extend(&hand_offs) {
        Ok(chain) => chain,
        Err(error) => return output(false, error.to_string()),
    };
    match Proof::verify(&chain, chain.epoch(), evidence) {
        Ok(proof) => {
            Output { epoch: Some(chain.epoch().0), accused_key: proof.accused_key(), ..output(true, proof.describe(names)) }
        }
        Err(invalid) => output(false, invalid.to_string()),
    }
}

fn show(output: &Output) {
    match output.ok {
        true => print_text(&format!("valid: {}", output.reason)),
        false => print_text(&format!("INVALID: {}", output.reason)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::{Digest, SecretKey};
    use pbft_message::Authenticator;
    use pbft_message::{
        Evidence, Parameters, PrePrepare, ReplicaEntry, ReplicaId, SequenceNumber, ServiceParameters, Signed, Signer, View,
    };

    fn key(number: u8) -> SecretKey {
        SecretKey::from_seed(&[number; 32])
    }

    fn genesis(name: &str) -> Genesis {
        let replica = |number: u8| ReplicaEntry { signing_key: key(number).public(), transport_key: key(number | 128).public() };
        Genesis {
            name: name.to_owned(),
            test_network: true,
            parameters: Parameters::default(),
            service: ServiceParameters::default(),
            replicas: (1..=4).map(replica).collect(),
            operators: vec![],
            clients: vec![],
        }
    }

    fn pre_prepare(digest: u8) -> Signed<PrePrepare> {
        let authenticator = Authenticator::new(Arc::new(genesis("a")));
        let signer = Signer::new(ReplicaId(1), *authenticator.domain(), key(2));
        let digest = Digest::from_bytes([digest; 32]);
        let body = PrePrepare { view: View(5), sequence: SequenceNumber(9), digest, replica: ReplicaId(1) };
        signer.sign(body).into_inner()
    }

    #[test]
    fn r17_evidence_is_verified_with_the_genesis_alone() {
        let evidence = Evidence::PrePrepares(pre_prepare(1), pre_prepare(2));
        let cluster = genesis("a").cluster_id();
        let bytes = file::encode(cluster, &evidence, &[]);
        let valid = verify_bytes(&Names::default(), genesis("a"), &bytes);
        assert_eq!((valid.ok, valid.accused, valid.kind), (true, Some(1), Some("two_pre_prepares")));
        assert!(valid.reason.contains("replica 1 signed two pre-prepares"), "{}", valid.reason);

        let other_cluster = verify_bytes(&Names::default(), genesis("b"), &bytes);
        assert_eq!((other_cluster.ok, other_cluster.accused), (false, Some(1)));
        assert!(other_cluster.reason.contains("the evidence is for cluster"), "{}", other_cluster.reason);
        let relabelled = verify_bytes(&Names::default(), genesis("b"), &file::encode(genesis("b").cluster_id(), &evidence, &[]));
        assert_eq!((relabelled.ok, relabelled.accused), (false, Some(1)));
        assert!(relabelled.reason.contains("signature"), "{}", relabelled.reason);

        let same_twice = file::encode(cluster, &Evidence::PrePrepares(pre_prepare(1), pre_prepare(1)), &[]);
        assert!(!verify_bytes(&Names::default(), genesis("a"), &same_twice).ok);

        let torn = verify_bytes(&Names::default(), genesis("a"), bytes.get(..bytes.len() - 1).unwrap());
        assert_eq!((torn.ok, torn.accused, torn.kind), (false, None, None));
        assert!((0..bytes.len()).all(|length| file::decode(&bytes[..length]).unwrap_err().contains("truncated")));
        assert!(file::decode(b"pbft evidence 1\r\n").unwrap_err().contains("converted as text"));
        assert!(file::decode(b"pbft evidence 3\n").unwrap_err().contains("newer format"));
    }
}
