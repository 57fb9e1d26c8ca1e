# Three nodes on one machine, without authentication: docker compose up --wait
# `docker compose down` keeps their data, and `docker compose down --volumes` deletes it.
# For five nodes, see compose.five.yaml. docs/kubernetes.md describes both files.
x-node: &node
  build: {context: ., dockerfile: ops/Containerfile}
  entrypoint:
  - kvd
  - --initial-cluster=1=kvd1:7410:7411,2=kvd2:7410:7411,3=kvd3:7410:7411
  - --data-dir=/data/kvd
  - --listen=0.0.0.0:7410
  - --peer=0.0.0.0:7411
  - --http=0.0.0.0:7412
  - --allowed-hosts=host.docker.internal
  - --partition-file=/cuts/partition
  - --insecure
  # A node exits to have a suspected file checked. Docker doubles the pause, up to a minute.
  restart: on-failure
  stop_grace_period: 2m
  healthcheck:
    # The image has no curl.
    test:
    - CMD
    - bash
    - -c
    - exec 3<> /dev/tcp/127.0.0.1/7412 && printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3 && grep -q '^HTTP/1.. 200' <&3
    interval: 2s
    start_period: 2m

# `docker compose up` leaves out the services that have a profile.
x-tool: &tool
  build: {context: ., dockerfile: ops/Containerfile}
  profiles: [tools]
  network_mode: none

services:
  kvd1:
    <<: *node
    command: [--id=1]
    ports: ["127.0.0.1:7410:7410", "127.0.0.1:7412:7412"]
    volumes: ["data1:/data", "cuts:/cuts:ro"]
  kvd2:
    <<: *node
    command: [--id=2]
    ports: ["127.0.0.1:7420:7410", "127.0.0.1:7422:7412"]
    volumes: ["data2:/data", "cuts:/cuts:ro"]
  kvd3:
    <<: *node
    command: [--id=3]
    ports: ["127.0.0.1:7430:7410", "127.0.0.1:7432:7412"]
    volumes: ["data3:/data", "cuts:/cuts:ro"]

  # Cuts nodes off from the others: docker compose run --rm partition 1
  partition:
    <<: *tool
    user: "0" # Root owns a new volume.
    volumes: ["cuts:/cuts"]
    environment: {NODES: "3"}
    entrypoint:
    - bash
    - -ec
    - |
      fail() { echo "$$1" >&2; exit 2; }
      [ $$# -gt 0 ] || fail "no node is named; name those to cut off, as in: run --rm partition 1"
      others=$$(seq "$$NODES")
      for node; do
        grep -qxF -e "$$node" <<< "$$others" || fail "$${node@Q} is repeated or not a node; use IDs from 1 to $$NODES"
        others=$$(grep -vxF -e "$$node" <<< "$$others") || fail "all nodes are named; leave at least one on the other side"
      done
      # The nodes poll the file, and must never read a part of it.
      echo "$$* |" $$others > /cuts/new
      mv /cuts/new /cuts/partition
      echo "Traffic across the bar is dropped until you run the service heal: $$(cat /cuts/partition)"
    - partition
  # Ends that partition: docker compose run --rm heal
  heal:
    <<: *tool
    user: "0"
    volumes: ["cuts:/cuts"]
    entrypoint: [rm, -f, /cuts/partition]
  # A one-minute test on five nodes of its own: docker compose run --rm partition-test
  partition-test:
    <<: *tool
    # The options are those of `make partition-test`.
    entrypoint: [kvjepsen, --nemesis, guarantees, --rate-min, "1", --no-progress]

volumes: {data1: {}, data2: {}, data3: {}, cuts: {}}
