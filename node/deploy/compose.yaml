# Three nodes on a laptop, with the RESP, HTTP and Sentinel ports of `shoal dev --sentinel`:
#
#   export SHOAL_SECRET=$(openssl rand -hex 32) SHOAL_PASSWORD=$(openssl rand -hex 16)
#   docker compose -f node/deploy/compose.yaml up --wait
#   REDISCLI_AUTH=$SHOAL_PASSWORD redis-cli -p 7379 PING
#
# Redis clients in cluster mode use the ports 17379, 17479 and 17579.
name: shoal

x-node: &node
  image: ${SHOAL_IMAGE:-shoal:0.1.6}
  command: [serve]
  mem_limit: 1g
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  stop_grace_period: 1m

x-settings: &settings
  SHOAL_SECRET: ${SHOAL_SECRET:?set it to at least 16 random characters}
  SHOAL_PASSWORD: &password ${SHOAL_PASSWORD:?set it to at least 16 random characters}
  # For `docker compose exec shoal-1 shoal status`.
  SHOAL_TOKEN: *password
  SHOAL_SEED: 10.73.79.11:7382,10.73.79.12:7382,10.73.79.13:7382
  SHOAL_RESP: 0.0.0.0:7379
  SHOAL_HTTP: 0.0.0.0:7380
  SHOAL_GRPC: 0.0.0.0:7381
  SHOAL_GOSSIP: 0.0.0.0:7382
  SHOAL_SENTINEL: 0.0.0.0:26379
  SHOAL_SNAPSHOT_DIR: /var/lib/shoal/snapshot
  # Databases that behave as one Redis server, such as 0. It counts when the cluster is founded.
  SHOAL_SINGLE_SLOT_DATABASES:

services:
  shoal-1:
    <<: *node
    environment:
      <<: *settings
      SHOAL_NODE_ID: shoal-1
      SHOAL_ADVERTISE_GOSSIP: 10.73.79.11:7382
      SHOAL_ADVERTISE_RESP: 127.0.0.1:7379
      SHOAL_ADVERTISE_HTTP: 127.0.0.1:7380
      SHOAL_ADVERTISE_SENTINEL: 127.0.0.1:26379
      SHOAL_ADVERTISE_STANDALONE: 127.0.0.1:26380
      SHOAL_CLUSTER_PORT: 17379
    networks: { default: { ipv4_address: 10.73.79.11 } }
    ports: ["127.0.0.1:7379:7379", "127.0.0.1:7380:7380", "127.0.0.1:26379:26379", "127.0.0.1:26380:27379", "127.0.0.1:17379:17379"]
    volumes: ["state-1:/var/lib/shoal"]
  shoal-2:
    <<: *node
    environment:
      <<: *settings
      SHOAL_NODE_ID: shoal-2
      SHOAL_ADVERTISE_GOSSIP: 10.73.79.12:7382
      SHOAL_ADVERTISE_RESP: 127.0.0.1:7479
      SHOAL_ADVERTISE_HTTP: 127.0.0.1:7480
      SHOAL_ADVERTISE_SENTINEL: 127.0.0.1:26479
      SHOAL_ADVERTISE_STANDALONE: 127.0.0.1:26480
      SHOAL_CLUSTER_PORT: 17479
    networks: { default: { ipv4_address: 10.73.79.12 } }
    ports: ["127.0.0.1:7479:7379", "127.0.0.1:7480:7380", "127.0.0.1:26479:26379", "127.0.0.1:26480:27379", "127.0.0.1:17479:17479"]
    volumes: ["state-2:/var/lib/shoal"]
  shoal-3:
    <<: *node
    environment:
      <<: *settings
      SHOAL_NODE_ID: shoal-3
      SHOAL_ADVERTISE_GOSSIP: 10.73.79.13:7382
      SHOAL_ADVERTISE_RESP: 127.0.0.1:7579
      SHOAL_ADVERTISE_HTTP: 127.0.0.1:7580
      SHOAL_ADVERTISE_SENTINEL: 127.0.0.1:26579
      SHOAL_ADVERTISE_STANDALONE: 127.0.0.1:26580
      SHOAL_CLUSTER_PORT: 17579
    networks: { default: { ipv4_address: 10.73.79.13 } }
    ports: ["127.0.0.1:7579:7379", "127.0.0.1:7580:7380", "127.0.0.1:26579:26379", "127.0.0.1:26580:27379", "127.0.0.1:17579:17579"]
    volumes: ["state-3:/var/lib/shoal"]

networks:
  default:
    ipam: { config: [{ subnet: 10.73.79.0/24, ip_range: 10.73.79.128/25 }] }

volumes: { state-1: {}, state-2: {}, state-3: {} }
