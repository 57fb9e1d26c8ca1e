# Like compose.yaml, with five nodes: docker compose -f compose.five.yaml up --wait
# This cluster has its own data, but the same ports, so first run `docker compose down`.
name: kvd-five

x-node: &node
  build: {context: ., dockerfile: ops/Containerfile}
  entrypoint:
  - kvd
  - --initial-cluster=1=kvd1:7410:7411,2=kvd2:7410:7411,3=kvd3:7410:7411,4=kvd4:7410:7411,5=kvd5:7410:7411
  - --data-dir=/data/kvd
  - --listen=0.0.0.0:7410
  - --peer=0.0.0.0:7411
  - --http=0.0.0.0:7412
  - --allowed-hosts=host.docker.internal
  - --partition-file=/cuts/partition
  - --insecure
  restart: on-failure
  stop_grace_period: 2m
  healthcheck:
    test:
    - CMD
    - bash
    - -c
    - exec 3<> /dev/tcp/127.0.0.1/7412 && printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3 && grep -q '^HTTP/1.. 200' <&3
    interval: 2s
    start_period: 2m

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
  kvd4:
    <<: *node
    command: [--id=4]
    ports: ["127.0.0.1:7440:7410", "127.0.0.1:7442:7412"]
    volumes: ["data4:/data", "cuts:/cuts:ro"]
  kvd5:
    <<: *node
    command: [--id=5]
    ports: ["127.0.0.1:7450:7410", "127.0.0.1:7452:7412"]
    volumes: ["data5:/data", "cuts:/cuts:ro"]

  partition:
    extends: {file: compose.yaml, service: partition}
    environment: {NODES: "5"}
  heal:
    extends: {file: compose.yaml, service: heal}
  partition-test:
    extends: {file: compose.yaml, service: partition-test}

volumes: {data1: {}, data2: {}, data3: {}, data4: {}, data5: {}, cuts: {}}
