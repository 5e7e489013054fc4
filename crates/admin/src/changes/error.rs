//! The reasons why a change cannot be built, read or made.

use crate::ceremony::CallerError;
use crate::changes::proposal::format::FormatError;
use crate::diagnosis::doctor::observation::name_replicas;
use pbft_client::ClientError;
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{
    CLIENT_CHANGES_PROTOCOL, ChainError, ChangeError, ClientId, GenesisError, MembershipError, PolicyRefusal, ReplicaId,
    WithdrawalError,
};
use pbft_os::paths::PathError;
use pbft_os::{CodedError, ExitCode};
use pbft_services::kv::{Interval, NotTheStore, PolicyError, SecretId, StoreError};
use pbft_text::{ReadError, size};
use std::path::PathBuf;

const UNCHANGED: &str = "Nothing was changed";
const REPEATABLE: &str = "it is safe to repeat this command";

/// A failed step that needs the cluster.
///
/// It has no codes of its own, because the meaning of a [`ClientError`] depends on the state of the client's connections.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The change is invalid, refused or incomplete.
    #[error(transparent)]
    Change(#[from] Error),
    /// A request has failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The request that orders a change may have taken effect.
    #[error("{0}; {REPEATABLE}")]
    Unconfirmed(ClientError),
    /// The store has refused a command, or a change of its policy.
    #[error(transparent)]
    Store(pbft_kv::Error),
    /// The keyring has failed.
    #[error(transparent)]
    Signing(CallerError),
    /// This client was added, but naming it has failed.
    #[error("client {0} is authorised, but not named (see pbft client name): {1}")]
    NotNamed(ClientId, Box<Self>),
}

impl From<pbft_kv::Error> for ClusterError {
    fn from(error: pbft_kv::Error) -> Self {
        match error {
            pbft_kv::Error::Client(error) => Self::Client(error),
            error => Self::Store(error),
        }
    }
}

impl From<ChangeError> for ClusterError {
    fn from(error: ChangeError) -> Self {
        Self::Change(Error::Refused(error))
    }
}

/// The reason why a change is invalid, refused or incomplete.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    // Building a change.
    /// Several ids begin with the given digits.
    #[error("several ids begin with {digits:?}, such as {first} and {second}: give a longer prefix")]
    AmbiguousId {
        /// The digits.
        digits: String,
        /// One id that matches.
        first: String,
        /// Another.
        second: String,
    },
    /// This organisation has several replicas.
    #[error("{0} runs several replicas: give a signing key")]
    SeveralReplicas(String),
    /// This organisation has several operators.
    #[error("{0} has several operators: give a signing key")]
    SeveralOperators(String),
    /// No replica of this organisation is known. The number is the fewest digits that can stand for a key.
    #[error("this home knows no replica of {0}: give a name or id from pbft member list, or {1} digits of a key")]
    NoReplicaOf(String, usize),
    /// No operator of this organisation is known.
    #[error("this home knows no operator of {0}: give a name or a signing key from pbft member list")]
    NoOperatorOf(String),
    /// No operator's key begins with these digits.
    #[error("no operator's signing key begins with {0}: see pbft member list")]
    UnknownOperator(String),
    /// No replica's key begins with these digits.
    #[error("no replica's signing key begins with {0}: see pbft member list. {UNCHANGED}")]
    UnknownReplica(String),
    /// The key that names a replica was replaced.
    #[error("key {digits} was replaced by {successor} in epoch {epoch}: see pbft member list. {UNCHANGED}")]
    KeyReplaced {
        /// The old key, or its first digits.
        digits: String,
        /// The new key.
        successor: PublicKey,
        /// The first epoch with the new key.
        epoch: u64,
    },
    /// The replica whose key has these digits was removed in the change to this epoch.
    #[error("the replica with key {0} was removed in the change to epoch {1}: see pbft member list. {UNCHANGED}")]
    KeyRemoved(String, u64),
    /// A removal by id may repeat an earlier one.
    #[error(
        "if this repeats an earlier command, it is already done: a replica {replica} was removed in the change to epoch {epoch}. \
         Another replica has that id now; to remove it too, name it by its key: pbft member remove {holder}. {UNCHANGED}"
    )]
    AlreadyRemoved {
        /// The id.
        replica: ReplicaId,
        /// The epoch that the earlier removal started.
        epoch: u64,
        /// The key of the replica that has the id now.
        holder: PublicKey,
    },
    /// An id no longer names the replica that it named in an earlier attempt.
    #[error(
        "an earlier command for replica {replica} did not take effect, and another change has since {}. Name the replica \
         that you mean by its key; the earlier one has {key}. {UNCHANGED}",
        now.map_or_else(|| "removed that replica or replaced its keys".to_owned(), |now| format!("given that replica the id {now}"))
    )]
    ReplicaMoved {
        /// The id.
        replica: ReplicaId,
        /// The key of the replica that had it.
        key: PublicKey,
        /// That replica's present id, unless it has left.
        now: Option<ReplicaId>,
    },
    /// This address is that of another replica.
    #[error("{0} is the address of replica {1}: choose another. {UNCHANGED}")]
    AddressInUse(String, ReplicaId),
    /// Another replica has made the keys of a rotation.
    #[error(
        "these are the next keys of {}, not of replica {replica}. {UNCHANGED}",
        owner.map_or_else(|| "a replica that is not a member".to_owned(), |owner| format!("replica {owner}"))
    )]
    ForeignKeys {
        /// The replica whose keys were to be rotated.
        replica: ReplicaId,
        /// The replica that made the keys, if it is a member.
        owner: Option<ReplicaId>,
    },
    /// No adopted card has this name.
    #[error("this home knows no organisation {0}: give a name from pbft member list. Without cards, use pbft member and operator")]
    UnknownOrganisation(String),
    /// The home has not adopted the card of this organisation.
    #[error(
        "this home has not adopted this card of {0}: first run pbft ceremony combine CARD --join HOME, and have every organisation \
         run pbft ceremony adopt. {UNCHANGED}"
    )]
    CardNotAdopted(String),
    /// The card of this organisation has a key that the cluster has had before.
    #[error(
        "this card of {0} has a key that is or was in use in this cluster, and keys are never reused: have {0} run pbft ceremony \
         card {0} with --output NEW-DIR, then combine and adopt the new card. {UNCHANGED}"
    )]
    CardUsed(String),
    /// This organisation is to replace itself.
    #[error("{0} cannot replace itself: to give it new keys, use pbft member replace, pbft operator and pbft account")]
    ReplacesItself(String),
    /// An account that is to be retired with an organisation does not exist, or is the default one.
    #[error("there is no account {0:?} that could belong to one organisation: see pbft account list")]
    UnknownAccount(String),
    /// This organisation has several replicas, and a change concerns only one.
    #[error("{0} runs several replicas, and one change removes only one: first use pbft member remove or replace. {UNCHANGED}")]
    LeavesWithSeveralReplicas(String),
    /// The cluster cannot spare the replica of this organisation.
    #[error(
        "without the replica of {0}, the cluster would have fewer than 4. Bring in another organisation with pbft organisation \
         replace {0} --with CARD, or give --keep-replica to take all its other powers now. {UNCHANGED}"
    )]
    ReplicaNeeded(String),
    /// A change of an organisation would have no effect, for this reason.
    #[error("{0}: see pbft member list and pbft account list. {UNCHANGED}")]
    NothingToChange(String),
    /// This setting has no `=`.
    #[error("{0}: write NAME=VALUE")]
    NotASetting(String),
    /// This setting is not a valid parameter, for this reason.
    #[error("{0}: {1}")]
    BadSetting(String, String),
    /// The service has no state that a quota could limit.
    #[error(
        "the null service has no state: a quota needs the key-value store, from version {} on",
        crate::ceremony::service_options::STORE_VERSION
    )]
    NoState,

    // Proposal files.
    /// This file cannot be read.
    #[error("{}: {}", .0.display(), .1)]
    Unreadable(PathBuf, ReadError),
    /// This file holds no valid proposal.
    #[error("{}: {}", .0.display(), .1)]
    Malformed(PathBuf, FormatError),
    /// The comments in this file describe other edits than it holds.
    #[error(
        "{}: its comments do not match its edits. Read it with pbft proposal show; to sign it even so, delete the comments",
        .0.display()
    )]
    MisleadingComments(PathBuf),
    /// This file is not a copy of the proposal in the first file.
    #[error("{} is another proposal: submit one at a time", .0.display())]
    OtherProposal(PathBuf),
    /// No edits can be added to this file, because it is signed.
    #[error("the proposal in {} is signed already: name a new file with --proposal", .0.display())]
    SignedAlready(PathBuf),
    /// No edits can be added to this file, because it has another subject.
    #[error("the proposal in {} does not change the current policy or clients in this way: name a new file with --proposal", .0.display())]
    OtherSubject(PathBuf),
    /// The edits of a policy cannot be decoded.
    #[error("the proposal's edits are damaged: copy the file again")]
    DamagedEdits,
    /// A value has no form in TOML.
    #[error(transparent)]
    NotToml(#[from] toml::ser::Error),
    /// A file cannot be written.
    #[error(transparent)]
    Path(#[from] PathError),
    /// A proposal's hand-offs are invalid.
    #[error(transparent)]
    BadHandOffs(ChainError),
    /// The proposal has taken effect, and started this epoch.
    #[error("already done: this proposal took effect, and started epoch {0}")]
    AlreadyDone(u64),

    // Successions.
    /// The proposal names no successor.
    #[error("this is not a succession")]
    NotASuccession,
    /// The successor's genesis is invalid.
    #[error(transparent)]
    BadSuccessor(GenesisError),
    /// The successor has no state to start in.
    #[error("the successor's genesis names no initial state")]
    NoInitialState,
    /// The successor differs in settings that a recovery keeps.
    #[error("the successor has other service settings or another test_network, so pbft recover did not write this")]
    ForeignSuccessor,
    /// The operators have changed since the epoch from which the successor was built.
    #[error(
        "the successor was built from epoch {built_in}, but the operators had changed by epoch {reached}. Run pbft member export \
         hand-offs with this home, put that file into the builder's home, and have pbft recover run again"
    )]
    StaleSuccessor {
        /// The newest epoch that the builder knew.
        built_in: u64,
        /// The newest epoch of the lost cluster.
        reached: u64,
    },
    /// A succession cannot be posted.
    #[error("a lost cluster cannot carry a proposal: use pbft proposal sign")]
    PostedSuccession,
    /// The approval of a succession cannot be withdrawn.
    #[error("a lost cluster cannot record a withdrawal: do not adopt its successor")]
    WithdrawnSuccession,

    // Posting and withdrawing.
    /// Fewer than a quorum listed their postings.
    #[error("too few replicas listed their proposals: run pbft doctor")]
    NotListed,
    /// Fewer than a quorum saved a posting in time.
    #[error(
        "only {holders} of the required {quorum} replicas have saved the proposal. Check this machine's clock, pbft doctor \
         and pbft proposal list, and repeat the command"
    )]
    NotPosted {
        /// The number of replicas that saved it.
        holders: usize,
        /// The size of a quorum.
        quorum: usize,
    },
    /// A posting exceeds this number of bytes.
    #[error("a posted proposal may have {}: split it, or pass its file around with pbft proposal sign", size::display(*.0))]
    TooLarge(u64),
    /// No posted proposal has this id.
    #[error(
        "no proposal {0} is pending. It may have taken effect, expired or been withdrawn, or another change came first: see \
         pbft proposal list"
    )]
    UnknownProposal(Digest),
    /// The replicas refused a withdrawal.
    #[error(transparent)]
    NotWithdrawn(WithdrawalError),
    /// The posting is gone, but the cluster's versions cannot make a signature void.
    #[error(
        "the replicas no longer list your approval, but with this cluster's versions a copy of it still counts. Upgrade the \
         replicas and run pbft change version --protocol-version 4, which also makes this proposal stale"
    )]
    StillCounts,
    /// This operator withdrew an approval while it was approving.
    #[error(
        "this operator has just withdrawn an approval, so this one does not count: to approve all the same, repeat the command"
    )]
    WithdrawnMeanwhile,
    /// This operator has posted no approval of the proposal.
    #[error("no approval from this home's key is posted: if you have signed a file, give that file")]
    NotApproved,

    // Making a change.
    /// The change breaks a rule of the cluster.
    #[error("{0}. {UNCHANGED}")]
    Refused(#[from] ChangeError),
    /// Some replicas have not signed READY. Each comes with its objection, if it answered.
    #[error(
        "{}. A replica that cannot follow stops voting, so all must be ready; with --force a quorum suffices for a change. \
         {UNCHANGED}",
        list_unready(.0)
    )]
    NotReady(Vec<(ReplicaId, Option<ChangeError>)>),
    /// The replicas that vote now would not be a quorum afterwards.
    #[error(
        "this change would stop the cluster: only {staying} running replicas would be left to vote, and a quorum would be {quorum}. \
         First start or replace {}, and wait until pbft doctor finds nothing. {UNCHANGED}",
        name_replicas(absent.iter().copied())
    )]
    WouldLoseQuorum {
        /// The number of voters that would be left.
        staying: usize,
        /// The size of a quorum afterwards.
        quorum: usize,
        /// The replicas that would stay, but cannot vote.
        absent: Vec<ReplicaId>,
    },
    /// A change was ordered first, and its hand-off has not shown yet which.
    #[error("a change is in progress, and it may be this one; {REPEATABLE}")]
    InProgress,
    /// The change is ordered, but the new epoch did not start in time.
    #[error("the change is ordered and will take effect, but its hand-off has not arrived yet: see pbft member list; {REPEATABLE}")]
    HandOffPending,

    // The store's policy.
    /// The cluster runs this service, which has no policy.
    #[error(transparent)]
    NoStore(NotTheStore),
    /// An edit needs a later version of the store.
    #[error("{}. {UNCHANGED}", StoreError::Unsupported)]
    UnsupportedEdit,
    /// An edit is about guards or seals, but the cluster runs a program.
    #[error("a program's state has no guards or sealed ranges, because only the program writes it. {UNCHANGED}")]
    EditNeedsStore,
    /// An edit is about calls, but the cluster runs the store.
    #[error("this cluster replicates the key-value store, which has no calls. {UNCHANGED}")]
    EditNeedsProgram,
    /// A program's cluster must migrate to rounds before it can have a policy.
    #[error(
        "this program's cluster must migrate first, in two changes: pbft change version --protocol-version 4, and then pbft change \
         call-time 5s. {UNCHANGED}"
    )]
    NotMigrated,
    /// The cluster has no operators.
    #[error("the cluster has no operators, so nobody can sign a policy. {UNCHANGED}")]
    NoPolicySigners,
    /// The edits give no valid policy.
    #[error("{0}. {UNCHANGED}")]
    BadEdits(PolicyError),
    /// The edits are for another cluster, epoch or revision, or the replicas refuse them or their clients.
    #[error("{0}. {UNCHANGED}")]
    OtherPolicy(PolicyRefusal),
    /// A client would no longer need a login, as this text describes.
    #[error("{0}. {UNCHANGED}")]
    LosesLogin(String),
    /// This secret has sealed this range before.
    #[error(
        "the secret {0} has sealed {1} already, and whoever got it for that could read the new values too. Make a new secret with \
         pbft secret create, or give --reuse-secret if that is intended. {UNCHANGED}"
    )]
    SecretInUse(SecretId, Interval),
    /// The store's version has no suspensions.
    #[error("this needs store version 4. Until then, the operators must run pbft account revoke --key")]
    NoSuspensions,
    /// The signer may not suspend that client.
    #[error(
        "only that client, or one of its account that is bound to no user, can sign for this: give its home as --home, \
         or as --signed-by with an operator's --home. If the policy has just changed, try again. {UNCHANGED}"
    )]
    NotSuspended,

    // Clients.
    /// Only an operator can manage clients.
    #[error("this home's signing key is not an operator's: pass an operator's home with --home")]
    NeedsOperator,
    /// Only a change of the policy can change this cluster's clients.
    #[error(
        "this cluster has accounts, so one operator cannot add, revoke or rotate a client: propose it with \
         pbft account grant NAME --key FILE, or pbft account revoke NAME --key KEY"
    )]
    NeedsPolicyChange,
    /// The cluster's protocol version has no approved changes of the clients.
    #[error(
        "proposals for clients need protocol version {CLIENT_CHANGES_PROTOCOL}: first run pbft change version --protocol-version \
         {CLIENT_CHANGES_PROTOCOL} --post. {UNCHANGED}"
    )]
    NoClientEdits,
    /// The cluster refused an operation on a client.
    #[error(transparent)]
    Membership(MembershipError),
    /// This client was added before, exactly as asked.
    #[error("already done: {}", MembershipError::AlreadyAuthorised(*.0))]
    AddedAlready(ClientId),
    /// This client was added before, with this other role.
    #[error("{}, but with the role {}. {UNCHANGED}", MembershipError::AlreadyAuthorised(*.0), .1)]
    HasOtherRole(ClientId, &'static str),
    /// This client was added before, with another transport key.
    #[error("{}, but with another transport key. {UNCHANGED}", MembershipError::AlreadyAuthorised(*.0))]
    HasOtherKey(ClientId),
    /// This client was added before, and has this other name.
    #[error("{}, but is named {}: see pbft client name", MembershipError::AlreadyAuthorised(*.0), .1)]
    HasOtherName(ClientId, String),
    /// This client was revoked before.
    #[error("already done: client {0} is revoked")]
    RevokedAlready(ClientId),
    /// This client was suspended before.
    #[error("already done: client {0} is suspended")]
    SuspendedAlready(ClientId),
    /// This client has the transport key already.
    #[error("already done: client {0} has this transport key; run pbft key rotate-transport --finish on that client to use it")]
    RotatedAlready(ClientId),
    /// No client's key begins with these digits.
    #[error("no client's signing key begins with {0}: see pbft client list")]
    UnknownClientKey(String),
    /// No client has this name.
    #[error("no client is named {0}: see pbft client list")]
    UnknownClientName(String),
    /// This name is an organisation's, and none of its clients has it.
    #[error("cannot select a client by the name {0}, which is an organisation; give one of its signing keys: see pbft client list")]
    NamesOrganisation(String),
    /// The client that is to be renamed is unknown, and another has the new name.
    #[error("{cause}. Client {owner} is named {name}, so this may be already done")]
    MaybeRenamed {
        /// The failure to find the client.
        cause: Box<Self>,
        /// The client that has the new name.
        owner: ClientId,
        /// The new name.
        name: String,
    },
    /// The replicas agree on a result of another type than the operation has.
    #[error("the cluster's result does not match the operation: compare `pbft version` with the replicas' version")]
    UnexpectedResult,
}

impl CodedError for Error {
    fn codes(&self) -> (ExitCode, &'static str) {
        let refused = |code| (ExitCode::Refused, code);
        match self {
            Self::AmbiguousId { .. } | Self::SeveralReplicas(_) | Self::SeveralOperators(_) => (ExitCode::Usage, "Ambiguous"),
            Self::NoReplicaOf(..) | Self::NoOperatorOf(_) | Self::NotASetting(_) | Self::BadSetting(..) => {
                (ExitCode::Usage, "Usage")
            }
            Self::UnknownOrganisation(_) | Self::ReplacesItself(_) | Self::UnknownAccount(_) => (ExitCode::Usage, "Usage"),
            Self::CardNotAdopted(_) => (ExitCode::Configuration, "NoCard"),
            Self::Unreadable(..)
            | Self::Malformed(..)
            | Self::MisleadingComments(_)
            | Self::OtherProposal(_)
            | Self::DamagedEdits
            | Self::NotToml(_)
            | Self::NotASuccession
            | Self::BadSuccessor(_)
            | Self::NoInitialState
            | Self::ForeignSuccessor
            | Self::PostedSuccession => (ExitCode::Configuration, "Configuration"),
            Self::NoState | Self::NoStore(_) | Self::EditNeedsStore | Self::EditNeedsProgram => {
                (ExitCode::Configuration, "WrongService")
            }
            Self::NeedsOperator => (ExitCode::Configuration, "NotAnOperator"),
            Self::Path(error) => error.codes(),
            Self::SignedAlready(_) | Self::OtherSubject(_) => (ExitCode::Io, "Exists"),
            Self::NotListed => (ExitCode::Unknown, "NoQuorum"),
            Self::NotPosted { .. } => (ExitCode::Unknown, "NotPosted"),
            Self::InProgress => (ExitCode::Unknown, "OutcomeUnknown"),
            Self::HandOffPending => (ExitCode::Unknown, "HandOffPending"),
            Self::Refused(error) => refused(error.name()),
            Self::Membership(error) => refused(membership_error_name(error)),
            Self::CardUsed(_) => refused("KeyInUse"),
            Self::UnknownOperator(_) => refused("NotAnOperator"),
            Self::UnknownReplica(_) | Self::KeyReplaced { .. } | Self::KeyRemoved(..) => refused("UnknownReplica"),
            Self::AlreadyRemoved { .. } => refused("AlreadyRemoved"),
            Self::ReplicaMoved { .. } => refused("ReplicaMoved"),
            Self::AddressInUse(..)
            | Self::ForeignKeys { .. }
            | Self::LeavesWithSeveralReplicas(_)
            | Self::ReplicaNeeded(_)
            | Self::NothingToChange(_)
            | Self::BadHandOffs(_)
            | Self::UnsupportedEdit
            | Self::NotMigrated
            | Self::NoPolicySigners
            | Self::BadEdits(_)
            | Self::OtherPolicy(_)
            | Self::LosesLogin(_) => refused("InvalidChange"),
            Self::AlreadyDone(_) | Self::StaleSuccessor { .. } => refused("StaleProposal"),
            Self::TooLarge(_) => refused("TooLarge"),
            Self::UnknownProposal(_) => refused("UnknownProposal"),
            Self::WithdrawnSuccession | Self::NotWithdrawn(_) | Self::StillCounts | Self::NotApproved => refused("NotWithdrawn"),
            Self::NotReady(_) => refused("NotReady"),
            Self::WouldLoseQuorum { .. } => refused("WouldLoseQuorum"),
            Self::SecretInUse(..) => refused("SecretInUse"),
            Self::NoSuspensions | Self::NoClientEdits => refused("Unsupported"),
            Self::NotSuspended | Self::NeedsPolicyChange => refused("PermissionDenied"),
            Self::AddedAlready(_) | Self::HasOtherRole(..) | Self::HasOtherKey(_) | Self::HasOtherName(..) => {
                refused("AlreadyAuthorised")
            }
            Self::RotatedAlready(_) => refused("KeyInUse"),
            Self::WithdrawnMeanwhile => refused("Withdrawn"),
            Self::RevokedAlready(_) | Self::SuspendedAlready(_) => refused("Revoked"),
            Self::UnknownClientKey(_) | Self::UnknownClientName(_) | Self::NamesOrganisation(_) | Self::MaybeRenamed { .. } => {
                refused("UnknownClient")
            }
            Self::UnexpectedResult => refused("UnexpectedResult"),
        }
    }
}

/// The stable code of a refused operation on a client.
pub const fn membership_error_name(error: &MembershipError) -> &'static str {
    match error {
        MembershipError::Malformed => "Malformed",
        MembershipError::BadKey(_) => "BadKey",
        MembershipError::KeyInUse(_) => "KeyInUse",
        MembershipError::AlreadyAuthorised(_) => "AlreadyAuthorised",
        MembershipError::Revoked(_) => "Revoked",
        MembershipError::Unknown(_) => "UnknownClient",
        MembershipError::IsOperator(_) => "IsOperator",
        MembershipError::TooManyClients { .. } => "TooManyClients",
        MembershipError::NeedsApprovals => "PermissionDenied",
    }
}

fn list_unready(replicas: &[(ReplicaId, Option<ChangeError>)]) -> String {
    let problem = |(replica, objection): &(ReplicaId, Option<ChangeError>)| match objection {
        Some(objection) => format!("replica {replica} objects: {objection}"),
        None => format!("replica {replica} does not answer"),
    };
    replicas.iter().map(problem).collect::<Vec<_>>().join("; ")
}
