# Runs the parts of start.sh in containers. Run `./start.sh fetch` first. Kafka is not part of this file.
# The URL `functions` in module.yaml must name the service `{host}`.
name: {name}
x-flink: &flink
  image: ${JAVA_IMAGE:-eclipse-temurin:17-jre}
  restart: always
  entrypoint: [sh, /flink/start.sh]
  environment: {JOBMANAGER: jobmanager}
  # The checkpoints are in this directory too.
  volumes: [".:/flink"]
services:
  jobmanager:
    <<: *flink
    command: [jobmanager]
    ports: ["127.0.0.1:8081:8081"]
    # Makes Compose stop the JobManager first, so that the results of the last checkpoint are still committed.
    depends_on: [taskmanager]
  taskmanager:
    <<: *flink
    command: [taskmanager]
    # Each TaskManager has one slot, so keep this equal to `parallelism.default` in flink-conf.yaml.
    scale: 2
  {host}:
    image: ${APPLICATION:?the image of your application, with its module at /etc/fogfun/module.yaml}
    restart: always
    command: [serve, /etc/fogfun/module.yaml, --listen, "0.0.0.0:{port}"]
    healthcheck: {disable: true}
    tmpfs: [/tmp]
