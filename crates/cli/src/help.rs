//! The overview that `pbft --help` prints. Clap cannot group subcommands, so a test keeps this list complete.

pub const TEMPLATE: &str = "\
{about}

{usage-heading} {usage}

Try it:
  demo         Watch a cluster survive a crashed and a lying primary
  devnet       Run a local cluster in the foreground

Use your own service:
  call         Send an operation, and print its result
  calls        Print a program's calls with their results, writes and events
  service      Test a program, and load or export its state

Read and write:
  get          Read a key or a range of keys
  put          Set a key to a value
  delete       Delete a key or a range of keys (also: del)
  cas          Set a key only if it has the expected value or revision
  txn          Run a conditional transaction
  watch        Print changes as they happen
  history      Show who wrote each version of a key, and when
  compact      Discard the history before a revision
  purge        Erase the deleted and replaced values of some keys
  secret       Create and share the secrets of sealed ranges

Coordinate:
  lease        Manage leases, which delete their keys unless renewed
  lock         Hold a lock, or run a command under it
  elect        Campaign in a leader election, or follow its leaders
  joint        Propose and approve writes that need several accounts

Serve etcd's clients:
  gateway      Serve the etcd v3 API, or calls over HTTP
  import       Copy the keys of an etcd into the store

Found and change a cluster:
  ceremony     Found or join a cluster with other organisations
  organisation Expel, admit or replace a whole organisation in one change
  account      Give each organisation its clients, ranges and quota
  member       List, add, remove and replace replicas, or restore a lost one
  operator     Add and remove operators
  change       Change the parameters, versions, quota or threshold
  proposal     List, read and approve proposed changes
  key          Show public keys, or prepare new ones

Monitor:
  doctor       Diagnose a cluster and suggest fixes
  status       Show the status of every replica
  top          Watch a cluster in a terminal
  web          Watch a cluster in the browser

Maintain and recover:
  drain        Stop a replica without interrupting clients
  backup       Keep backups in a directory or in S3
  recover      Build a successor for a cluster that has lost its quorum

Prove what happened:
  register     List who approved each joint write and each change
  receipt      Verify proofs that a request was executed
  evidence     List, export and verify proofs that a replica lied
  audit        Compare journals to find conflicting messages
  request      Look up the outcome of a request

Test and measure:
  testnet      Create the files of a test network
  byzantine    Run a lying replica in a test network
  sim          Play a scripted trace on simulated replicas
  bench        Measure throughput, latency and cost

Lower-level commands:
  keygen       Generate one participant's keys (prefer ceremony)
  genesis      Build or inspect a genesis by hand (prefer ceremony)
  client       Manage single clients (prefer account)
  range        Read a range with ordered requests (prefer get)
  snapshot     Save, verify and restore a single backup (prefer backup)
  replica      Run one honest replica (prefer pbftd)
  journal      Verify or print the journal of a stopped replica
  volume       Set up a home on a container's volume, for the Helm chart

About this program:
  help         Explain a command
  man          Write the man pages
  completions  Print completions for a shell
  version      Show the versions of the program, wire format and protocol

Options:
{options}{after-help}";
