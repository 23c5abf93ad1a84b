# UNTESTED: no test of FogFun starts these images. Kafka is not part of this file.
# The URL `functions` in module.yaml must name the service `{host}`.
name: {name}
x-flink: &flink
  image: apache/flink-statefun:3.3.0
  restart: always
  entrypoint:
    - sh
    - -c
    - cat /opt/statefun/flink-conf.yaml /opt/statefun/ha.yaml >/opt/flink/conf/flink-conf.yaml && exec /docker-entry-point.sh
  configs: [{source: ha, target: /opt/statefun/ha.yaml}]
  volumes:
    - ./flink-conf.yaml:/opt/statefun/flink-conf.yaml:ro
    - ./flink-module.yaml:/opt/statefun/flink-module.yaml:ro
    - state:/state
services:
  jobmanager:
    <<: *flink
    environment: {ROLE: master, MASTER_HOST: jobmanager}
    ports: ["127.0.0.1:8081:8081"]
  taskmanager:
    <<: *flink
    environment: {ROLE: worker, MASTER_HOST: jobmanager}
    scale: 2
  # Lets a JobManager that starts again continue from the last checkpoint.
  zookeeper:
    image: zookeeper:3.8
    restart: always
    volumes: ["zookeeper:/data", "zookeeper-log:/datalog"]
  {host}:
    image: ${APPLICATION:?the image of your application, with its module at /etc/fogfun/module.yaml}
    restart: always
    command: [serve, /etc/fogfun/module.yaml, --listen, "0.0.0.0:{port}"]
    healthcheck: {disable: true}
    tmpfs: [/tmp]
configs:
  ha:
    content: |
      high-availability: zookeeper
      high-availability.zookeeper.quorum: zookeeper:2181
      high-availability.storageDir: file:///state/ha
volumes: {state: {}, zookeeper: {}, zookeeper-log: {}}
