# Flink's settings for the application. `fogfun flink files` does not replace this file.
statefun.flink-job-name: {name}
# start.sh replaces this with the file beside it.
statefun.remote.module-name: file:///opt/statefun/flink-module.yaml
statefun.async.max-per-task: 1024
classloader.parent-first-patterns.additional: org.apache.flink.statefun;org.apache.kafka;com.google.protobuf

# Results leave Flink at checkpoints, so the interval is most of the delay. Unset, results may repeat.
execution.checkpointing.interval: 1s
execution.checkpointing.tolerable-failed-checkpoints: 2147483647
execution.checkpointing.externalized-checkpoint-retention: RETAIN_ON_CANCELLATION
# The application's state. start.sh resolves a relative path against its directory; Flink itself needs a URL.
# With several machines, name storage that all of them share, such as file:///mnt/shared/{name}.
state.checkpoints.dir: checkpoints
state.backend: rocksdb
state.backend.incremental: true
# Each state reserves an eighth of this. With the default, a few functions make RocksDB flush at every write.
state.backend.rocksdb.writebuffer.size: 8mb
restart-strategy: fixed-delay
restart-strategy.fixed-delay.attempts: 2147483647
heartbeat.interval: 1000
heartbeat.timeout: 15000

# To rescale, change this and restart. More tasks than the topics have partitions gain little.
parallelism.default: 2
jobmanager.memory.process.size: 1g
taskmanager.memory.process.size: 2g
