image: IMAGE
command: ["replica", "/etc/fogfun/module.yaml", "--listen", "0.0.0.0:8000", "--secret", "/run/secrets/replica-secret"]
hostname: "{{.Node.Hostname}}"
labels: { fogfun.replica: "" }
env_file: [variables]
networks: [inside]
volumes:
  - { type: tmpfs, target: /tmp }
  - { type: tmpfs, target: /var/lib/fogfun }
read_only: true
cap_drop: [ALL]
healthcheck: { disable: true }
logging: *log
deploy:
  mode: global
  endpoint_mode: dnsrr
  update_config: { order: stop-first, parallelism: 1, delay: 15s, monitor: 15s, failure_action: "${FOGFUN_ON_FAILURE:-rollback}" }
  rollback_config: { order: stop-first, parallelism: 1 }
  restart_policy: { condition: any, delay: 2s }
  resources:
    limits: { memory: 256M }
