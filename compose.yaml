# Three nodes on one machine, without authentication: docker compose up --wait
# `docker compose down` keeps their data, and `docker compose down --volumes` deletes it.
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

services:
  kvd1:
    <<: *node
    command: [--id=1]
    ports: ["127.0.0.1:7410:7410", "127.0.0.1:7412:7412"]
    volumes: ["data1:/data"]
  kvd2:
    <<: *node
    command: [--id=2]
    ports: ["127.0.0.1:7420:7410", "127.0.0.1:7422:7412"]
    volumes: ["data2:/data"]
  kvd3:
    <<: *node
    command: [--id=3]
    ports: ["127.0.0.1:7430:7410", "127.0.0.1:7432:7412"]
    volumes: ["data3:/data"]

volumes: {data1: {}, data2: {}, data3: {}}
