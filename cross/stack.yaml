version: "3.8"

# A Docker Swarm in which one board is active, and all compute. cross/stack/README.md describes the setup,
# and docs/reference/swarm.md what happens when a board, a cable or the power fails.
#
#   docker node update --label-add broker=true MACHINE
#   docker stack deploy -c cross/stack.yaml home
#
# The example's functions are a service with an endpoint on each board. An image from the Dockerfile of
# `fogfun new`, or of a program in Rust, contains its functions: name it in FOGFUN_IMAGE, and remove `functions`.
# If functions in Rust keep anything outside their state, set FOGFUN_COMPUTE=leader.

x-log: &log
  driver: json-file
  # At most 3 MB per container, to limit wear on SD cards.
  options: { max-size: "1m", max-file: "3" }

services:
  fogfun:
    # The image of a release has one name for amd64, arm64 and armv7; each board pulls its own.
    image: ${FOGFUN_IMAGE:-fogfun:latest}
    # `tasks.fogfun` resolves to every healthy container of this service.
    command: ["run", "/etc/fogfun/module.yaml", "--data", "/var/lib/fogfun", "--board", "${FOGFUN_BOARD:-auto}",
      "--peers", "tasks.fogfun", "--boards", "${FOGFUN_BOARDS:-5}", "--cluster-key", "/run/secrets/cluster-key",
      "--compute", "${FOGFUN_COMPUTE:-auto}"]
    # The host name identifies a board, to its peers and in `status`, when its container's address changes.
    hostname: "{{.Node.Hostname}}"
    environment:
      # Prefer the address of the broker's board: after a network outage, Swarm's DNS fails for a minute.
      BROKER: "${BROKER:-mosquitto}"
    networks: [inside]
    # Every board takes records over HTTP, if the module has such an ingress with `address: 0.0.0.0`.
    # ports: [{ target: 8090, published: 8090, protocol: tcp, mode: host }]
    configs:
      - { source: module, target: /etc/fogfun/module.yaml }
    secrets:
      - { source: cluster-key, uid: "10001", gid: "10001", mode: 0400 }
      - { source: mqtt-password, uid: "10001", gid: "10001", mode: 0400 }
    volumes:
      # Local to each board, and nothing is shared.
      - data:/var/lib/fogfun
    read_only: true
    cap_drop: [ALL]
    # Peers find a container only once it is healthy, so its health does not depend on them. A changed
    # program must serve within 100 s.
    healthcheck: { interval: 10s, timeout: 10s, retries: 5, start_period: 60s }
    # A stop can take about 95 s, of which the node waits up to 50 s until its peers can continue without it.
    stop_grace_period: 100s
    logging: *log
    deploy:
      # One on each board of the Swarm.
      mode: global
      endpoint_mode: dnsrr
      # One after the other, and never two on one volume. The delay lets the Swarm notice a failure before it
      # stops the next board. An older FogFun may not read newer data, so upgrade with FOGFUN_ON_FAILURE=pause.
      update_config: { order: stop-first, parallelism: 1, delay: 5s, failure_action: "${FOGFUN_ON_FAILURE:-rollback}" }
      rollback_config: { order: stop-first, parallelism: 1 }
      restart_policy: { condition: any, delay: 2s }
      resources:
        # For a Pi 3B+ (1 GB): four times `memory_bytes`, see boards/README.md. There is no limit on `cpus`,
        # because Docker starts no container whose limit exceeds the machine's cores.
        limits: { memory: 256M }

  functions:
    image: ${FUNCTIONS_IMAGE:-functions:latest}
    networks: [inside]
    read_only: true
    cap_drop: [ALL]
    # As process 1, Python would ignore SIGTERM.
    init: true
    logging: *log
    deploy:
      mode: global
      endpoint_mode: dnsrr
      # This service has no health check, so a new version must stay alive for a while.
      update_config: { parallelism: 1, delay: 30s, monitor: 30s, failure_action: rollback }
      restart_policy: { condition: any, delay: 2s }
      resources:
        limits: { memory: 128M }

  mosquitto:
    # Any image with Mosquitto 2 that has it on its path as `mosquitto`.
    image: ${MOSQUITTO_IMAGE:-eclipse-mosquitto:2.0.18}
    command: ["mosquitto", "-c", "/mosquitto/config/mosquitto.conf"]
    networks: [inside]
    # For devices outside the stack: on the machine with the label, straight to the container.
    ports:
      - { target: 1883, published: 1883, protocol: tcp, mode: host }
    configs:
      - { source: mosquitto, target: /mosquitto/config/mosquitto.conf }
      - { source: mosquitto-fogfun, target: /mosquitto/config/conf.d/fogfun.conf }
      - { source: mosquitto-access, target: /mosquitto/config/conf.d/zz-access.conf }
      - { source: mosquitto-acl, target: /etc/mosquitto/access.acl }
    secrets:
      - { source: mosquitto-passwords, target: /etc/mosquitto/passwords }
    volumes:
      - broker:/mosquitto/data
    read_only: true
    stop_grace_period: 30s
    logging: *log
    deploy:
      # One broker, pinned to the board with its volume. Choose the board with the best power supply.
      replicas: 1
      endpoint_mode: dnsrr
      placement:
        constraints: ["node.labels.broker == true"]
      update_config: { order: stop-first }
      restart_policy: { condition: any, delay: 2s }
      resources:
        limits: { memory: 256M, cpus: "1.0" }

networks:
  inside:
    driver: overlay

volumes:
  broker:
  data:

configs:
  mosquitto: { file: mosquitto/container.conf }
  # Swarm configs are immutable, so this name changes with the file.
  mosquitto-fogfun: { name: mosquitto-fogfun-2, file: mosquitto/fogfun.conf }
  mosquitto-access: { file: mosquitto/access.conf }
  mosquitto-acl: { file: "${FOGFUN_ACL:-stack/access.acl}" }
  # Increase MODULE whenever you change the file.
  module: { name: "module-${MODULE:-1}", file: "${FOGFUN_MODULE:-stack/module.yaml}" }

# Create these beforehand, so that no password is stored beside this file.
secrets:
  cluster-key: { external: true }
  mosquitto-passwords: { external: true }
  mqtt-password: { external: true }
