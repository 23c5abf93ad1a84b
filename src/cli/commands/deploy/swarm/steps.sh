# The steps of `fogfun deploy` on a board of a Swarm.
#
# Each board builds its own image, and the stack names it by a tag that changes only with the node's settings.
# So for new code, a board moves the tag and stops its container, and `deploy` chooses the order of the boards.
# A board's replica has the same image, and follows its node.
#
# If secrets, variables, ports or options change, the Swarm itself updates one board after the other. The active
# board is paused until the others are done, if it is a manager, as all boards are that `deploy` has joined.

quietly() { output=$("$@" 2>&1) || { tail -n 40 <<<"$output"; return 1; }; }
of_container() { docker inspect --format "{{$1}}" "$(container)" 2>/dev/null || true; }
of_replica() { docker inspect --format "{{$1}}" "$(replica)" 2>/dev/null || true; }
stop() { quietly docker stop -t 100 "$(container)"; }
update_node() { quietly docker node update "$@" "$(docker info --format '{{.Swarm.NodeID}}')"; }

init_swarm() { quietly docker swarm init --advertise-addr "$1"; }
token() { docker swarm join-token --quiet manager; }

# remove_machines ID...: a manager must be demoted first, which takes the Swarm a moment.
remove_machines() {
    for id; do
        quietly docker node demote "$id"
        for _ in {1..30}; do
            ! docker node rm --force "$id" >/dev/null 2>&1 || continue 2
            sleep 1
        done
        quietly docker node rm --force "$id"
    done
}

# join ADDRESS MANAGER: takes the token from standard input. `docker swarm join` needs it in its command line.
join() {
    read -r token
    printf -v body '{"ListenAddr":"0.0.0.0","AdvertiseAddr":"%s","RemoteAddrs":["%s"],"JoinToken":"%s"}' "$@" "$token"
    answer=$(printf 'POST /swarm/join HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: %s\r\n\r\n%s' \
        ${#body} "$body" | docker system dial-stdio)
    [[ $answer = HTTP/1.?\ 200* ]] || { tail -n 1 <<<"$answer"; return 1; }
}

# Takes FogFun's image from standard input.
upgrade() {
    quietly docker load
    [[ $output = *fogfun-python:latest* ]] ||
        docker tag "fogfun-python:$(docker version --format '{{.Server.Arch}}')" fogfun-python
    # The way back must not lead to the older FogFun.
    for bundle in previous current; do
        [ -d $home/$bundle ] || continue
        build $bundle
        docker tag "$(cat image)" "$image"
    done
    # If the share is dead, the container runs on until the stack without that share replaces it.
    [ ! -d $home/current ] || ! can_start current >/dev/null || start current
    mkdir -p $home
    label fogfun-python org.opencontainers.image.version | cut -s -d + -f 2 >$home/build
}

# of_running_node WORD...: runs a command with the node's own FogFun.
of_running_node() { docker exec "$(container)" /fogfun "$@"; }

# build BUNDLE
build() {
    cd "$home/$1" || return
    . ./settings
    [ ! -e fogfun ] || cp fogfun app/.program
    ! grep -qx 'FROM fogfun-base' app/Dockerfile || build_base
    quietly docker build --force-rm --label fogfun.deploy= --build-arg FOGFUN=fogfun-python --tag "${image%:*}:$1" app
    docker inspect --format '{{.Id}}' "${image%:*}:$1" >image
}

# A program in Rust contains FogFun. Its base image has only this board's libraries, certificate authorities
# and the file of the node's time zone.
build_base() {
    local context=$home/context file zone
    rm -rf $context
    mkdir -p $context/{empty,system}
    touch $context/binary
    cp base $context/Dockerfile
    zone=$(sed -nE 's,^TZ=:?([[:alnum:]_/+-]+)$,/usr/share/zoneinfo/\1,p' variables)
    # Before version 2.34, glibc loads further libraries when it resolves a name.
    for file in $(ldd ./fogfun 2>/dev/null | sed -nE 's,^(.*\s)?(/\S+) \(0x.*,\2,p') \
        /lib/*/lib{nss_dns,nss_files,resolv}.so.2 /etc/ld.so.cache /etc/ssl/certs/ca-certificates.crt $zone; do
        [ ! -f "$file" ] || install -D "$file" "$context/system$file"
    done
    quietly docker build --force-rm --label fogfun.deploy= --tag fogfun-base $context
    rm -r $context
}

# can_start BUNDLE: Docker starts no container while the share for its snapshots is mounted and dead.
can_start() {
    local place
    place=$(setting_of "$1" snapshots)
    [[ $place = /* && $(failure_of "$place") ]] || return 0
    echo "Docker cannot start a node, because $place does not work. Repair that share, or run" \
        "\`fogfun deploy --unset snapshots\`."
    return 1
}

# start BUNDLE: the Swarm replaces a container that has ended.
start() {
    . "$home/$1/settings"
    docker tag "$(cat "$home/$1/image")" "$image"
    running=$(of_container .Image)
    if [ "$running" ] && [ "$running" != "$(cat "$home/$1/image")" ]; then
        can_start "$1"
        stop
    fi
    running=$(of_replica .Image)
    [ -z "$running" ] || [ "$running" = "$(cat "$home/$1/image")" ] || restart_replica
}

# Fails if two new containers exit, or if none opens its port in five minutes. An open port means it is ready.
restart_replica() {
    earlier=$(docker ps --all --quiet --filter label=fogfun.replica) successors='' words=''
    quietly docker stop "$(replica)"
    for _ in {1..300}; do
        sleep 1
        latest=$(latest_replica)
        [[ $earlier != *$latest* ]] || continue
        [[ $successors = *$latest* ]] || successors+=" $latest"
        [ "$(wc -w <<<"$successors")" -le 2 ] || break
        # The Swarm may remove a container that has ended.
        words=$(docker logs "$latest" 2>&1) || continue
        process=$(docker inspect --format '{{.State.Pid}}' "$latest" 2>/dev/null) || continue
        ! listening_ports "/proc/$process" | grep -x 8000 >/dev/null || return 0
    done
    tail -n 30 <<<"$words"
    echo 'The replica on this board does not accept calls.'
    return 1
}

# copy BUNDLE NAME
copy() {
    rm -rf $home/part
    cp -a "$home/$1" $home/part
    keep "$2"
}

create_place() { prepare_place 10001 "$1" new; }

# drop_mount PLACE
drop_mount() {
    has_dead_mount "$1" || return 0
    can_start current
    stop
}

# stage PLACE new|known PROGRAM save|leave BASELINE UNPROVEN...: calls.rs explains the words.
stage() {
    resume
    receive "$3"
    mark_unproven "${@:5}"
    prepare_place 10001 "$1" "$2"
    if [ "$4" = save ] && [ ! -d $home/previous ] && [ -d $home/current ]; then
        copy current previous
        content $home/serial >$home/previous/serial
        declared=$(data_of "$(container)")/declarations
        [[ ! -f $declared || -L $declared ]] || cp "$declared" $home/previous/
    fi
    build new
    ! is_rust . || require_start docker run --rm --no-healthcheck --env-file variables "$(cat image)"
    mounts=()
    while read -r file target; do
        chown 10001 "$file"
        mounts+=(--volume "$PWD/$file:$target:ro")
    done <mounts
    quietly docker run --rm --no-healthcheck --read-only --tmpfs /tmp --env-file variables "${mounts[@]}" \
        "$(cat image)" check --start /etc/fogfun/module.yaml
    [ "$(of_container .Config.Image)" = "$image" ] || docker tag "$(cat image)" "$image"
    # A new board must take the lost one's place before the stack can change.
    wanted=$(docker service inspect --format '{{.Spec.TaskTemplate.ContainerSpec.Image}}' "${name}_fogfun" 2>/dev/null) ||
        return 0
    docker image inspect "$wanted" >/dev/null 2>&1 || docker tag "$(cat image)" "$wanted"
}

# with_snapshot WORD...: runs the command `snapshot`.
with_snapshot() {
    . $home/new/settings
    docker run --rm --interactive --no-healthcheck --log-driver none --env-file $home/new/variables \
        --env FOGFUN_IN_DEPLOY=yes --env "FOGFUN_ON=$login" \
        --volume "${name}_data:$data" "$(cat $home/new/image)" snapshot "$@"
}

has_secret() { docker secret inspect "$1" >/dev/null 2>&1; }
update_state() { docker service inspect --format '{{with .UpdateStatus}}{{.State}}{{end}}' "${name}_$1"; }

# await_update SERVICE: fails if the Swarm gives up the update, or does not finish it in half an hour.
await_update() {
    for _ in {1..900}; do
        sleep 2
        case $(update_state "$1") in
            '' | completed) return ;;
            *paused | rollback_completed) break ;;
        esac
    done
    docker service ps --no-trunc --format '{{.Node}}: {{.CurrentState}} {{.Error}}' "${name}_$1"
    timeout 20 docker service logs --raw --tail 20 "${name}_$1"
    return 1
}

# enter BUNDLE
enter() {
    cd "$home/$1" || return
    . ./settings
}

# broker BUNDLE: deploys only the stack's Mosquitto, on this board.
broker() {
    enter "$1"
    [ "$mosquitto" ] || return 0
    own=$(docker info --format '{{.Swarm.NodeID}}')
    for other in $(docker node ls --quiet --filter node.label=broker=true); do
        [ "$other" = "$own" ] || quietly docker node update --label-rm broker "$other"
    done
    update_node --label-add broker=true
    if ! has_secret "$logins"; then
        hashes=$(docker run --rm --interactive --log-driver none --entrypoint sh "$mosquitto" \
            -c 'umask 077; cat >/tmp/logins && mosquitto_passwd -U /tmp/logins && cat /tmp/logins' <logins)
        quietly docker secret create --label "com.docker.stack.namespace=$name" "$logins" - <<<"$hashes"
    fi
    quietly docker stack deploy --resolve-image never --compose-file broker.yaml "$name"
    await_update mosquitto
}

# stack BUNDLE rollback|pause: deploys the whole stack, and replaces this board's container last. Takes a
# cluster key from standard input, which counts only if the Swarm has none.
stack() {
    enter "$1"
    read -r key
    can_start "$1"
    has_secret cluster-key || quietly docker secret create cluster-key - <<<"$key"
    export FOGFUN_ON_FAILURE=$2
    [ -z "$(container)" ] || pause
    quietly docker stack deploy --prune --resolve-image never --compose-file stack.yaml "$name"
    await_update fogfun
    [ ! -e replica-secret ] || await_update functions
    running=$(of_container .Config.Image)
    [ -z "$running" ] || [ "$running" = "$image" ] || stop
    running=$(of_replica .Config.Image)
    [ -z "$running" ] || [ "$running" = "$image" ] || quietly docker stop "$(replica)"
    resume
    [ -z "$mosquitto" ] || place_broker
}

# If the listener had Mosquitto's port, the Swarm does not notice by itself that the port is free now.
place_broker() {
    for _ in {1..4}; do
        state=$(docker service ps --filter desired-state=running --format '{{.CurrentState}}' "${name}_mosquitto")
        [[ $state = Pending* ]] || return 0
        quietly docker service update --detach --force "${name}_mosquitto"
        sleep 5
    done
}

# The Swarm leaves a paused board out of an update. After a power cut, the next `stage` resumes the board.
pause() {
    touch $home/paused
    sync $home
    trap resume EXIT
    update_node --availability pause
}

resume() {
    [ -e $home/paused ] || return 0
    update_node --availability active
    rm $home/paused
}

# switch SERIAL
switch() {
    copy new current
    echo "$1" | write $home/serial
    start current
}

revert() {
    admit_devices
    copy previous current
    content $home/previous/serial | write $home/serial
    start current
}

finish() {
    retire "$@"
    . $home/current/settings
    docker tag "$image" "${image%:*}:current"
    # With this image, the build of `--back` finds all its layers.
    kept=:current
    if [ -e $home/back/image ] && docker tag "$(cat $home/back/image)" "${image%:*}:back" 2>/dev/null; then
        kept=:back
    fi
    # Docker refuses to remove what is in use.
    ours=label=com.docker.stack.namespace=$name
    {
        docker container prune --force --filter "$ours"
        docker images --format '{{.Repository}}:{{.Tag}}' "${image%:*}" | grep -vF -e "$image" -e :current -e $kept |
            xargs docker rmi
        docker image prune --force --filter label=fogfun.deploy
        docker secret ls --quiet --filter "$ours" | xargs docker secret rm
        docker config ls --quiet --filter "$ours" | xargs docker config rm
    } >/dev/null 2>&1 || true
}

print_stack() { cat $home/current/stack.yaml; }

last_words() {
    . $home/new/settings
    docker service ps --no-trunc --format '{{.Error}}' "${name}_fogfun" | sort -u || true
    docker logs --tail 30 "$(latest_container)" 2>&1
}
