#!/bin/sh
# Creates the topics that `fogfun flink files` could not, for example because its user lacks that right.
# Arguments go to Kafka's tool: --replication-factor 3, --command-config FILE.
# Do not add partitions later: the records of an id would change their order.
set -e
topics='{topics}'
for topic in $topics; do
    kafka-topics.sh --bootstrap-server '{address}' --create --if-not-exists --topic "$topic" \
        --partitions '{partitions}' --config 'retention.ms={retention}' "$@"
done
