# The facts about a board of a Swarm.

# directory_of SLOT
directory_of() { echo "$home/$1"; }

# start_needs PLACE: Docker looks at each directory that a container gets.
start_needs() { true; }

# data_of CONTAINER: `docker cp` would look at all mounts of the container, and wait for a share that hangs.
data_of() { echo "/proc/$(docker inspect --format '{{.State.Pid}}' "$1" 2>/dev/null)/root$data"; }

survey_backend() {
    [ ! -d $data/log ] || fact other-mode yes
    # Since Debian 13, the package docker.io has only the engine.
    if has dockerd && ! has docker; then
        fact has docker.io
        fact lacks-docker-cli yes
    elif ! has docker && { grep -qsE '^(1[3-9]|[2-9][0-9])' /etc/debian_version || apt-cache show docker-cli 2>/dev/null | grep -q ^Version; }; then
        fact lacks-docker-cli yes
    fi
    docker version >/dev/null 2>&1 || return 0
    fact has docker.io
    fact node "$(docker info --format '{{.Swarm.NodeID}}')"
    docker node ls --format 'machine {{.Status}} {{.ID}} {{.Hostname}}' 2>/dev/null
    docker info --format '{{range .Swarm.RemoteManagers}}{{println .Addr}}{{end}}' |
        sed -n 's/\(.*\):.*/manager-address \1/p'
    [ ! -e $held ] || fact holds-devices yes
    fact build "$(content $home/build)"
    [ ! -e $home/build ] || [ -z "$(docker images --quiet fogfun-python:latest)" ] || fact has fogfun
    [ -e $home/restoring ] || docker volume ls --quiet | sed 's/^/volume /'
    for secret in mqtt-password devices-password replica-secret; do
        fact secret "$secret=$(content $home/{current,new,previous,back}/$secret | sed -n 1p)"
    done
    name=$(content $home/current/deployed | sed -n 's/^name //p')
    if [ "$container" ]; then
        name=$(label "$container" com.docker.stack.namespace)
        [ -d $home ] || fact by-hand yes
        docker port "$container" | sed 's/.*:/own-port /'
        for file in "$(data_of "$container")"/{declarations,wiring}; do
            [[ ! -f $file || -L $file ]] || fact "${file##*/}" "$(encoded "$file")"
        done
        [ "$(docker inspect --format '{{.Image}}' "$container")" != "$(content $home/current/image)" ] ||
            grep ^version $home/current/deployed
    fi
    fact name "$name"
    [ -z "$(docker ps --quiet --filter "label=com.docker.swarm.service.name=${name}_mosquitto")" ] ||
        fact deployed-port 1883
    docker service inspect "${name}_fogfun" 2>/dev/null \
        --format $'stack {{index .Spec.Labels "fogfun.stack"}}\nboards {{index .Spec.Labels "fogfun.boards"}}'
    if services=$(docker service ls --format '{{.Name}}' 2>/dev/null); then
        grep -qxF "${name}_mosquitto" <<<"$services" || fact lacks-mosquitto yes
    fi
    [ ! -d $home/current ] || survey_current $home/current
}

survey_current() {
    fact snapshots "$(setting_of current snapshots)"
    fact deployed-variables "$(encoded "$1/variables")"
    grep -E '^(site|own) ' "$1/deployed"
    fact mosquitto "$(setting_of current mosquitto)"
    [ ! -e "$1/replica-secret" ] || fact replicas yes
    while read -r file target; do file_fact "$target" "$1/$file"; done <"$1/mounts"
    file_fact access.acl "$1/mosquitto/access.acl"
    survey_version "$1"
}
