#!/bin/sh
# Runs the application on Flink StateFun 3.3. It needs Java 11 or 17. `fogfun flink files` does not replace it.
#
#   start.sh fetch          downloads Flink's jars into lib/ (needs Maven and pip)
#   start.sh                runs `serve`, a JobManager and a TaskManager, until Ctrl-C or until one exits
#   start.sh PART           runs one of them: serve, jobmanager or taskmanager
#   start.sh --from DIR     starts from this checkpoint instead of the newest; also works with `jobmanager`
#   start.sh --from         lists the last checkpoint of each start, with its time
#
# Flink has no login, so it listens only on 127.0.0.1. For several machines, set JOBMANAGER on each to the host
# name of the JobManager. Flink then listens on all interfaces.
#
# Without Maven and pip, put these into lib/: the jars statefun-flink-core and statefun-flink-distribution 3.3.0
# from https://repo1.maven.org/maven2/org/apache/flink/, and the jars flink-dist, flink-shaded-zookeeper and
# log4j-* from the lib/ of https://archive.apache.org/dist/flink/flink-1.16.2/. Put its bin/bash-java-utils.jar
# into lib/bin/.
set -eu

# How `serve` is started. If `module` is empty, the program's built-in module is used.
program='{program}'
module='{module}'
listen='{listen}'

fail() {
    echo "start.sh: $*" >&2
    exit 1
}

usage() {
    sed -n '4,8s/^# *//p' "$self" >&2
    exit 2
}

setting() {
    sed -n "s/^$1: *//p" flink-conf.yaml | tail -n 1 | sed 's/ *#.*//; s/ *$//'
}

# Flink's own jars come from PyFlink's libraries, which have the same ones as Flink's archive.
fetch() {
    command -v mvn >/dev/null || fail "Maven is missing: install it, or see the comment at the top of $self"
    mkdir -p lib/bin
    for jar in core distribution; do
        mvn --quiet --batch-mode dependency:copy -DoutputDirectory=lib \
            "-Dartifact=org.apache.flink:statefun-flink-$jar:3.3.0"
    done
    rm -rf work/pip
    python3 -m pip install --quiet --no-deps --target work/pip apache-flink-libraries==1.16.2
    jars=work/pip/pyflink/lib
    mv work/pip/pyflink/bin/bash-java-utils.jar lib/bin/
    mv "$jars"/log4j-* "$jars"/flink-shaded-zookeeper-* "$jars"/flink-dist-* lib/
    rm -rf work/pip
    echo "Flink's jars are in $PWD/lib."
}

need_flink() {
    command -v java >/dev/null || fail "Java is missing: install Java 11 or 17"
    for jar in lib/flink-dist*.jar lib/statefun-flink-core*.jar lib/statefun-flink-distribution*.jar \
        lib/bin/bash-java-utils.jar; do
        [ -f "$jar" ] || fail "$jar is missing: run \"$self fetch\""
    done
}

# Prints `state.checkpoints.dir` as a URL. A relative path begins in this directory.
checkpoints_url() {
    place=$(setting state.checkpoints.dir)
    case $place in
        '') fail "flink-conf.yaml does not set state.checkpoints.dir" ;;
        *:/*) echo "$place" ;;
        /*) echo "file://$place" ;;
        *) echo "file://$PWD/$place" ;;
    esac
}

# Prints the last checkpoint of each start, newest first. Each start has a separate directory.
# Flink writes `_metadata` last. So a directory without that file is incomplete, even if it is the newest.
last_checkpoints() {
    case $checkpoints in
        file:*) directory=${checkpoints#file:} ;;
        *) fail "cannot look for checkpoints in $checkpoints: use a directory, or Flink's high availability" ;;
    esac
    directory=${directory#//}
    { mkdir -p "$directory" && [ -r "$directory" ] && [ -w "$directory" ]; } ||
        fail "cannot use $directory: see state.checkpoints.dir in flink-conf.yaml"
    # shellcheck disable=SC2012 # Only ls sorts by time everywhere.
    ls -t "$directory"/*/chk-*/_metadata 2>/dev/null | sed 's|/_metadata$||' | awk -F/ '!seen[$(NF - 1)]++'
}

newest_checkpoint() {
    found=$(last_checkpoints) || exit
    echo "$found" | sed -n 1p
}

list_checkpoints() {
    checkpoints=$(checkpoints_url)
    found=$(last_checkpoints)
    [ -n "$found" ] || fail "there is no complete checkpoint in $checkpoints"
    echo "The last checkpoint of each start, newest first:"
    echo "$found" | while IFS= read -r checkpoint; do
        # A job that runs may have replaced the checkpoint meanwhile.
        written=$(date -r "$checkpoint/_metadata" '+%Y-%m-%d %H:%M:%S %Z' 2>/dev/null) || continue
        echo "  $written  $checkpoint"
    done
    echo "After a wrong start, choose the newest checkpoint from before it, and run: $self --from CHECKPOINT"
    # Fail, because no job started: a service that passes an empty variable to `--from` must not see success.
    exit 2
}

# If a key appears on several lines, Flink uses the last one.
settings() {
    echo "jobmanager.rpc.address: ${JOBMANAGER:-127.0.0.1}"
    if [ -z "${JOBMANAGER:-}" ]; then
        for key in jobmanager.bind-host rest.address rest.bind-address taskmanager.host taskmanager.bind-host; do
            echo "$key: 127.0.0.1"
        done
    fi
    echo "taskmanager.numberOfTaskSlots: ${SLOTS:-1}"
    cat flink-conf.yaml
    echo
    echo "statefun.remote.module-name: file://$PWD/flink-module.yaml"
    echo "state.checkpoints.dir: $checkpoints"
}

# run_flink JM|TM CLASS ARGUMENT...: becomes that process, with the memory that flink-conf.yaml gives it.
run_flink() {
    kind=$1
    class=$2
    shift 2
    conf=work/$kind
    mkdir -p "$conf"
    written=$(mktemp "$conf/new.XXXXXX")
    settings >"$written"
    mv "$written" "$conf/flink-conf.yaml"
    # StateFun's jars come first, as in Flink's own scripts.
    classpath="$(printf '%s:' lib/statefun-*.jar)lib/*"
    tools="lib/bin/bash-java-utils.jar$(printf ':%s' lib/flink-dist*.jar)"
    memory=$(java -cp "$tools" org.apache.flink.runtime.util.bash.BashJavaUtils \
        "GET_${kind}_RESOURCE_PARAMS" --configDir "$conf" | sed -n 's/^BASH_JAVA_UTILS_EXEC_RESULT://p')
    [ -n "$memory" ] || fail "Flink refuses flink-conf.yaml"
    # shellcheck disable=SC2046 # Each of the two lines is a list of options.
    exec java $(echo "$memory" | sed -n 1p) -Dlog4j2.level=WARN \
        --add-opens=java.base/java.util=ALL-UNNAMED --add-opens=java.base/java.lang=ALL-UNNAMED \
        --add-opens=java.base/java.util.concurrent.atomic=ALL-UNNAMED \
        --add-exports=java.base/sun.net.util=ALL-UNNAMED \
        -cp "$classpath" "$class" --configDir "$conf" $(echo "$memory" | sed -n 2p) "$@"
}

jobmanager() {
    need_flink
    checkpoints=$(checkpoints_url)
    set -- --job-classname org.apache.flink.statefun.flink.core.StatefulFunctionsJob
    case $(setting high-availability) in
        '' | NONE | none)
            [ -n "$from" ] || from=$(newest_checkpoint)
            [ -n "$from" ] || echo "There is no checkpoint yet, so the job starts empty."
            ;;
    esac
    if [ -n "$from" ]; then
        echo "The job continues from $from."
        set -- "$@" --fromSavepoint "$from"
    fi
    run_flink JM org.apache.flink.container.entrypoint.StandaloneApplicationClusterEntryPoint "$@"
}

taskmanager() {
    need_flink
    checkpoints=$(checkpoints_url)
    run_flink TM org.apache.flink.runtime.taskexecutor.TaskManagerRunner
}

serve() {
    command -v "$program" >/dev/null || fail "$program is missing: correct \"program\" in $self"
    [ -z "$module" ] || [ -f "$module" ] || fail "$module is missing: correct \"module\" in $self"
    exec "$program" serve ${module:+"$module"} --listen "$listen"
}

# The JobManager stops first, so that the TaskManager can still commit the results of the last checkpoint.
stop_all() {
    trap '' INT TERM HUP
    for process in $processes; do
        kill "$process" 2>/dev/null || true
        wait "$process" || true
    done
}

all() {
    need_flink
    processes=
    trap stop_all EXIT
    trap 'exit 0' INT TERM HUP
    sh "$self" jobmanager ${from:+--from "$from"} &
    processes=$!
    SLOTS=$(setting parallelism.default) sh "$self" taskmanager &
    processes="$processes $!"
    sh "$self" serve &
    processes="$processes $!"
    while :; do
        for process in $processes; do
            kill -0 "$process" 2>/dev/null || fail "a part exited, so the others are stopped: see its output"
        done
        sleep 1
    done
}

self=$(cd "$(dirname "$0")" && pwd)/$(basename "$0")
part=all
from=
while [ $# != 0 ]; do
    case $1 in
        fetch | serve | jobmanager | taskmanager) part=$1 ;;
        --from)
            if [ $# = 1 ]; then
                part=list
                break
            fi
            shift
            [ -f "$1/_metadata" ] || fail "$1 is not a complete checkpoint: the file _metadata is missing"
            from=$(cd "$1" && pwd)
            ;;
        *) usage ;;
    esac
    shift
done
cd "$(dirname "$self")"
case $part in
    fetch) fetch ;;
    serve) serve ;;
    jobmanager) jobmanager ;;
    taskmanager) taskmanager ;;
    list) list_checkpoints ;;
    all) all ;;
esac
