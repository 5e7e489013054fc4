# The organisations to run: one in production, or four or more for a test cluster. Each needs the Secret RELEASE-NAME-replica with
# the files of its replica's home, and for a gateway RELEASE-NAME-client. The script ../install creates them and sets this list.
organisations: []

images:
  # deploy/build makes the images pbftd, pbft-gateway and pbft. Push them to your own registry, such as registry.example.org/pbft.
  registry: ""
  # A quoted string. Empty selects the chart's appVersion.
  tag: ""
  # Full names, which take precedence. With neither `registry` nor `gateway`, the gateways run `pbft gateway` from the image pbft.
  pbftd: ""
  pbft: ""
  gateway: ""
  pullSecrets: []

# The class of the volumes. Empty selects the default class.
storageClass: ""
# An existing service account for all pods. Empty selects the namespace's default.
serviceAccountName: ""
nodeSelector: {}
tolerations: []
# The services get an address of each IP family that the cluster has. For a load balancer that supports only one, set SingleStack
# and name that family, such as [IPv6]. Kubernetes cannot change the first family of an existing service.
ipFamilyPolicy: PreferDualStack
ipFamilies: []

replica:
  # The ports of --address and --client-address on the card. 0 means that clients use `port` too.
  port: 7100
  clientPort: 0
  # Further TCP ports of the service, such as 443, for replicas and clients whose networks block UDP. 0 means none.
  tcpPort: 0
  clientTcpPort: 0
  service:
    # Other organisations reach these ports. A test cluster, or a member that only dials out, needs only ClusterIP.
    type: LoadBalancer
    annotations: {}
    # A TCP port that has the number of a UDP port gets a service of its own, RELEASE-NAME-tcp. These are its annotations.
    tcpAnnotations: {}
  # Twice the quota plus a few GiB, and as much again for the staging copy if backups are on.
  storage: 20Gi
  resources:
    requests: { cpu: "1", memory: 1Gi }
  # For a service that is a program. Set images.pbftd to an image that holds both: see "A program" in deploy/README.md.
  # The program runs in the replica's container as its user. Landlock keeps it from the keys and the data.
  program:
    # A string or a list, such as "python3 ledger.py". It replaces [service] in the home's config.toml.
    command: ""
    # The program's working directory in the image.
    directory: /home
  # For a signing key in an HSM: see "An SSH agent" in docs/operate/helm.md. Set `container` or `volume`.
  sshAgent:
    # A container that runs ssh-agent at $SSH_AUTH_SOCK, and adds the key. It needs Kubernetes 1.29.
    container: {}
    # Further volumes for that container, such as a Secret with the PIN. The replica does not mount them.
    containerVolumes: []
    # For an agent outside the pod: the source of a volume that holds its socket, such as { hostPath: { path: /run/hsm } }.
    volume: {}
    # The socket's name in that volume.
    socket: agent.sock
  # Settings, such as PBFT_CONFIG_STORAGE__CACHE_BYTES: 1GiB.
  env: {}
  # The number of this release's replicas that a drain may evict at once. With 0, a drain waits until you delete the pod yourself.
  maxUnavailable: 1
  # For a successor: a claim whose volume holds the file initial-state, which is too large for a Secret.
  initialStateClaim: ""

gateway:
  enabled: true
  # A Secret with tls.crt, tls.key and ca.crt. Clients then need a certificate from that authority.
  tlsSecret: ""
  # Without tlsSecret: accept that every pod that reaches the gateway can act as your client in the store.
  # Sealed values, and the calls of another service outside a test network, still need an authenticated caller.
  allowUnauthenticated: false
  # The volume in which `etcdctl snapshot save` is sorted, which needs room for the store's quota. Empty selects the node's disk.
  # Any source of a volume works, such as { ephemeral: { volumeClaimTemplate: ... } }.
  temporaryVolume: {}
  # The gateway fits its limits on clients to the limit on memory, or to the request if there is no limit. It needs 128Mi.
  resources:
    requests: { cpu: 250m, memory: 512Mi }
  env: {}

backup:
  # s3://BUCKET/PREFIX turns backups on. The organisation's name is appended.
  repository: ""
  schedule: "17 * * * *"
  # The age of the last backup at which an alert fires.
  maxAgeHours: 3
  # A Secret with variables such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # Instead: an existing service account for the backups alone, which has a role through EKS Pod Identity or IRSA.
  serviceAccountName: ""
  # A Secret with ca.crt, if the storage has a private certificate authority. It replaces the public authorities.
  caSecret: ""
  resources:
    requests: { cpu: 100m, memory: 512Mi }
  # Options. Backups need PBFT_BACKUP_RECIPIENTS, with public keys from age-keygen, or else PBFT_BACKUP_UNENCRYPTED: true.
  env: {}

monitoring:
  # Create a PodMonitor and a PrometheusRule. This needs the Prometheus operator, and kube-state-metrics to monitor backups.
  enabled: false
  # The labels by which your Prometheus selects them.
  labels: {}
