# Three stores with TLS on one machine: docker compose up -d. See docs/guides/containers.md.
name: flotilla

x-store: &store
  image: flotilla
  command: [start, --init-if-safe]
  restart: unless-stopped
  mem_limit: 2g
  depends_on:
    ca: { condition: service_completed_successfully }
  healthcheck:
    test: [CMD, flotilla, -e, "127.0.0.1:7700", status]
    interval: 10s
    start_period: 60s

x-options: &options
  FLOTILLA_DATA_DIR: /var/lib/flotilla/data
  FLOTILLA_ADDRESS: 0.0.0.0:7700
  FLOTILLA_REDIS_ADDRESS: 0.0.0.0:6379
  # All stores, in the same order for each. The first founds the cluster, if all of them are empty.
  FLOTILLA_CLUSTER_JOIN: store1:7700,store2:7700,store3:7700
  FLOTILLA_INIT_CA_DIR: /run/flotilla/ca

services:
  # Makes the cluster's CA, once.
  ca:
    image: flotilla
    entrypoint: [sh, -c]
    command: ["test -e /var/lib/flotilla/ca/ca.crt || flotilla cert authority /var/lib/flotilla/ca"]
    healthcheck: { disable: true }
    volumes: ["ca:/var/lib/flotilla"]
  store1:
    <<: *store
    environment: { <<: *options, FLOTILLA_ADVERTISE_ADDRESS: "store1:7700", FLOTILLA_CLUSTER_LABELS: zone=a }
    volumes: ["store1:/var/lib/flotilla", "ca:/run/flotilla:ro"]
  store2:
    <<: *store
    environment: { <<: *options, FLOTILLA_ADVERTISE_ADDRESS: "store2:7700", FLOTILLA_CLUSTER_LABELS: zone=b }
    volumes: ["store2:/var/lib/flotilla", "ca:/run/flotilla:ro"]
  store3:
    <<: *store
    environment: { <<: *options, FLOTILLA_ADVERTISE_ADDRESS: "store3:7700", FLOTILLA_CLUSTER_LABELS: zone=c }
    volumes: ["store3:/var/lib/flotilla", "ca:/run/flotilla:ro"]

volumes:
  ca:
  store1:
  store2:
  store3:
