# Four replicas and an etcd gateway on one machine, for evaluation. In production, each organisation runs one replica on its own
# machine.
#
#   deploy/build
#   deploy/bin/pbft testnet --replicas 4 --clients 2 --output deploy/net --host 'replica-{id}.replicas' --base-port 7100 \
#       --client-host 'replica-{id}.clients' --client-base-port 7200
#   sudo chown -R 10001:10001 deploy/net
#   docker compose -f deploy/compose.yaml up -d
#   docker compose -f deploy/compose.yaml run --rm client doctor
#   etcdctl put greeting hello
#
# Replicas talk to each other on the internal network `replicas`. Clients reach them on the network `clients`, or on the
# host's UDP ports 7200 to 7203, which accept only the keys of the cluster's clients.
x-replica: &replica
  image: pbftd
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 10s
  ulimits:
    nofile: 65536
  healthcheck:
    test: ["CMD", "/pbftd", "healthcheck"]
    interval: 5s
    timeout: 5s
    start_period: 60s
  logging:
    options: { max-size: "50m", max-file: "4" }

services:
  replica-0:
    <<: *replica
    volumes: ["${PBFT_NET:-./net}/replica-0:/home"]
    ports: ["127.0.0.1:7200:7200/udp"]
    networks:
      replicas: { aliases: [replica-0.replicas] }
      clients: { aliases: [replica-0.clients] }
  replica-1:
    <<: *replica
    volumes: ["${PBFT_NET:-./net}/replica-1:/home"]
    ports: ["127.0.0.1:7201:7201/udp"]
    networks:
      replicas: { aliases: [replica-1.replicas] }
      clients: { aliases: [replica-1.clients] }
  replica-2:
    <<: *replica
    volumes: ["${PBFT_NET:-./net}/replica-2:/home"]
    ports: ["127.0.0.1:7202:7202/udp"]
    networks:
      replicas: { aliases: [replica-2.replicas] }
      clients: { aliases: [replica-2.clients] }
  replica-3:
    <<: *replica
    volumes: ["${PBFT_NET:-./net}/replica-3:/home"]
    ports: ["127.0.0.1:7203:7203/udp"]
    networks:
      replicas: { aliases: [replica-3.replicas] }
      clients: { aliases: [replica-3.clients] }
  # The etcd API, without authentication, so it listens on the host's own loopback. A published port would be open to the replicas,
  # and before Docker 28 also to other machines on the local network. It needs the home of a second client, `client-1`.
  gateway:
    image: pbft-gateway
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    logging:
      options: { max-size: "50m", max-file: "4" }
    volumes: ["${PBFT_NET:-./net}/client-1:/home"]
    network_mode: host
    extra_hosts:
      - replica-0.clients:127.0.0.1
      - replica-1.clients:127.0.0.1
      - replica-2.clients:127.0.0.1
      - replica-3.clients:127.0.0.1
    command: ["--listen", "127.0.0.1:2379"]
  # For one-off commands: docker compose run --rm client put greeting hello
  client:
    image: pbft
    profiles: [tools]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    volumes: ["${PBFT_NET:-./net}/client-0:/home"]
    networks: [clients]
    command: ["status"]

networks:
  replicas:
    internal: true
  clients: {}
