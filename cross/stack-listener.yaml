version: "3.8"

# A Docker Swarm without a broker: every board takes MQTT connections, and any board may lose its power.
# cross/stack/README.md describes the setup. stack.yaml is the same stack with Mosquitto.
#
#   docker stack deploy -c cross/stack-listener.yaml home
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
    networks: [inside]
    # On each board, straight to its own container, so that the node sees the address of each device.
    ports:
      - { target: 1883, published: 1883, protocol: tcp, mode: host }
      - { target: 8883, published: 8883, protocol: tcp, mode: host }
      # Every board takes records over HTTP, if the module has such an ingress with `address: 0.0.0.0`.
      # - { target: 8090, published: 8090, protocol: tcp, mode: host }
    configs:
      - { source: module, target: /etc/fogfun/module.yaml }
      - { source: access, target: /etc/fogfun/access.acl }
    secrets:
      - { source: cluster-key, uid: "10001", gid: "10001", mode: 0400 }
      - { source: mqtt-users, uid: "10001", gid: "10001", mode: 0400 }
      - { source: mqtt-certificate, uid: "10001", gid: "10001", mode: 0400 }
      - { source: mqtt-key, uid: "10001", gid: "10001", mode: 0400 }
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

networks:
  inside:
    driver: overlay

volumes:
  data:

# Swarm's configs and secrets are immutable: increase the number in a name whenever its content changes.
configs:
  module: { name: "module-${MODULE:-1}", file: "${FOGFUN_MODULE:-stack/listener.yaml}" }
  access: { name: "access-${ACL:-1}", file: "${FOGFUN_ACL:-stack/listener.acl}" }

# Create these beforehand, so that no key is stored beside this file.
secrets:
  cluster-key: { external: true }
  mqtt-users: { external: true, name: "mqtt-users-${USERS:-1}" }
  mqtt-certificate: { external: true, name: "mqtt-certificate-${TLS:-1}" }
  mqtt-key: { external: true, name: "mqtt-key-${TLS:-1}" }
