//! Names the build of the program that a change to a new version asks its approvers to run.

use super::context::Session;
use crate::diagnosis::observer::{Observer, QUERY_TIMEOUT};
use crate::diagnosis::programs::describe_builds;
use pbft_message::{Amendment, Configuration};

impl Session {
    /// The builds that have the version to which `amendment` raises a program, as the replicas report them.
    pub(super) async fn build_warning(&self, amendment: &Amendment, current: &Configuration) -> Option<String> {
        let Amendment::Versions { service: version, .. } = *amendment else { return None };
        if !current.amended().service.program || version == current.service_version() {
            return None;
        }
        let mut programs = Observer::of_client(self.client.clone(), Vec::new(), self.timeout).programs(QUERY_TIMEOUT).await;
        programs.retain(|_, program| program.version >= Some(version));
        // A liar must not name the build.
        let claims = programs.clone();
        let support = |build| claims.values().filter(|other| other.build == build).count();
        programs.retain(|_, program| support(program.build.clone()) >= current.amended().weak_quorum());
        let builds = describe_builds(&programs);
        if builds.is_empty() {
            return Some(format!(
                "too few replicas name one build of version {version} of the program: agree on its code before you approve"
            ));
        }
        let advice = "approve only if your replica runs the same build: pbftd check prints it";
        Some(format!("version {version} of the program is {}; {advice}", builds.join(", and ")))
    }
}
