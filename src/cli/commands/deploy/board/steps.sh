# What the steps of both back ends share. Each step can be repeated. versions.rs decides which versions a board
# keeps, and the steps only carry that out. $home holds the slots of versions.rs, and:
#   unproven   a file for each version that has not passed its watch, with what watch.rs compares it to
#   passed     what the latest version that has passed its watch was compared to
#   serial     a number that grows with each version, so that the newest settings can be told from older ones
#   devices-password   for a service with `--listener`, so that another computer gets the same one
#   restored   which snapshot the unfinished run has restored; it is called `restoring` until then
#   before-upgrade.snapshot   the state before FogFun's version last changed, on the board that was active then

# step FUNCTION ARGUMENT...: if the connection breaks, the second cat keeps reading, so the function finishes.
step() {
    (set -euo pipefail; lock; "$@") 2>&1 | { cat || cat >/dev/null; }
    return "${PIPESTATUS[0]}"
}

# write FILE [MODE]: replaces the file by standard input, so that a power cut leaves the old or the new one.
write() {
    mkdir -p "${1%/*}"
    rm -f "$1.new"
    (umask 077; cat >"$1.new")
    [ ! -e "$1" ] || chmod --reference="$1" "$1.new"
    [ $# = 1 ] || chmod "$2" "$1.new"
    sync "$1.new"
    mv "$1.new" "$1"
}

# receive SLOT: takes the bundle `new` from standard input. It gets the program of that slot, unless that is empty.
receive() {
    mkdir -p $home
    chmod 700 $home
    rm -rf $home/part
    mkdir $home/part
    tar -xz --no-same-owner -C $home/part
    binary=$home/part/bin/$(dpkg --print-architecture)
    [ ! -e "$binary" ] || mv "$binary" $home/part/fogfun
    [ -z "$1" ] || cp "$(directory_of "$1")/fogfun" $home/part/
    keep new
}

# mark_unproven BASELINE VERSION...: these versions count as broken until `accept`.
mark_unproven() {
    for version in "${@:2}"; do write "$home/unproven/$version" <<<"$1"; done
}

# accept BASELINE
accept() {
    write $home/passed <<<"$1"
    rm -rf $home/unproven
    sync $home
}

# pack BUNDLE
pack() { tar -cz --exclude=node_modules --exclude=./bin --exclude=./fogfun --exclude=.program -C "$home/$1" .; }

# require_start COMMAND...: fails unless this command starts the new program in Rust.
require_start() {
    ! "$@" --version >/dev/null || return 0
    echo 'The program does not start on this board. If it needs a newer GLIBC, build it for an older one with' \
        "FogFun's cross/build, as docs/reference/install.md shows."
    return 1
}

# keep NAME: syncs the directory `part` to disk, and then renames it to NAME.
keep() {
    sync -f $home
    rm -rf "${home:?}/$1"
    mv $home/part "$home/$1"
}

# retire leave|replace|relink|empty [SUCCESSOR]: does that to the slot `back`, and removes what the update has left.
retire() {
    case $1 in
        replace)
            [ -d $home/previous ] || return 0
            rm -rf $home/back
            write $home/previous/successor <<<"$2"
            mv $home/previous $home/back
            ;;
        relink) write $home/back/successor <<<"$2" ;;
        empty) rm -rf $home/back ;;
    esac
    rm -rf $home/previous $home/new $home/part $home/restored $home/restoring
}

# write_upgrade_snapshot FREE_MIB: the size is unknown beforehand, so `head` ends the file where the room ends.
write_upgrade_snapshot() {
    local file=$home/before-upgrade.snapshot free_kib room code=0
    mkdir -p $home
    chmod 700 $home
    rm -f $file.new
    free_kib=$(LC_ALL=C df -Pk $home | sed -nE 's/.* ([0-9]+) +[0-9]+% .*/\1/p')
    room=$((free_kib > $1 * 1024 ? (free_kib - $1 * 1024) * 1024 : 0))

    { of_running_node snapshot create - --data $data | head -c $room >$file.new; } 2>$file.errors || code=$?
    if [ "$(stat -c %s $file.new)" -ge $room ]; then
        echo "The snapshot would leave less than $1 MiB free."
        code=1
    else
        cat $file.errors
    fi
    rm $file.errors
    [ $code = 0 ] || { rm $file.new; return 1; }

    sync $file.new
    mv $file.new $file
    sync $home
    echo "$file has the state for a downgrade."
}

drop_upgrade_snapshot() { rm -f $home/before-upgrade.snapshot; }

# as_user USER GROUP COMMAND...
as_user() {
    groups=--clear-groups
    [ "$1" != fogfun ] || groups=--init-groups
    setpriv --reuid "$1" --regid "$2" $groups "${@:3}"
}

# can_write USER DIRECTORY
can_write() {
    # shellcheck disable=SC2016 # The inner shell expands the words.
    as_user "$1" "$1" sh -c 'file=$(mktemp "$0/.test.XXXXXX") && rm "$file"' "$2" 2>/dev/null
}

# make_writable USER DIRECTORY: a stick may have no owners, and root may have no rights on a share.
make_writable() {
    mkdir -p "$2" 2>/dev/null || as_user "$1" "$1" mkdir -p "$2" || return
    # The owner is read first, because another board of the share may be changing it to this user right now.
    owner=$(stat -c %u "$2")
    if can_write "$@"; then
        # Without the sticky bit, all users who may create files there may delete the snapshots too.
        [[ $(stat -c %A "$2") != *w[x-] ]] || change_mode +t "$2" || true
        return 0
    fi
    # Another board of the share may need the owner that is there.
    if [ "$owner" = 0 ] && chown "$1" "$2" 2>/dev/null && can_write "$@"; then
        return 0
    fi
    change_mode a+rwx,+t "$2" || return
    can_write "$@" && echo "All users may now create files in $2, because it belongs to another user."
}

# change_mode MODE DIRECTORY: on a share where root has no rights, only the owner can do that.
change_mode() {
    chmod "$@" 2>/dev/null || as_user "$(stat -c %u "$2")" "$(stat -c %g "$2")" chmod "$@" 2>/dev/null
}

# closed_directory USER PLACE: prints the outermost directory above the place that the user may not enter.
closed_directory() { first_on_the_way "$(dirname "$(realpath -m "$2")")" is_closed_to "$1"; }

# is_closed_to USER DIRECTORY
is_closed_to() { [ -d "$2" ] && ! as_user "$1" "$1" test -x "$2"; }

# prepare_place USER PLACE new|known
prepare_place() {
    [[ $2 = /* ]] || return 0
    failure=$(failure_of "$2")
    if [ "$failure" ]; then
        echo "The node cannot write snapshots to $2: $failure."
        [ "$3" = known ]
        return
    fi
    # The share is not mounted. Creating the directory would put snapshots on the SD card in every outage.
    if [ "$3" = known ] && [ ! -d "$2" ]; then
        mkdir -p "${2%/*}/"
        echo "$2 does not exist, so the node writes no snapshots until you mount its disk or create it."
        return 0
    fi

    closed=$(closed_directory "$1" "$2")
    if [ "$closed" ]; then
        remedy="That user may not enter $closed."
        remedy+=" Mount the disk below /mnt, or run \`sudo chmod o+x $(printf %q "$closed")\` there"
    elif make_writable "$1" "$2"; then
        return 0
    else
        remedy='Give that user write access'
    fi
    echo "The node's user $(id -u "$1" 2>/dev/null || echo "$1") cannot write snapshots to $2." \
        "$remedy; for FAT or exFAT, mount the disk with the option uid= or umask=000."
    [ "$3" = known ]
}

# read_snapshot FILE: on a share where root has no rights, only its owner can read a snapshot.
read_snapshot() {
    if head -c 1 "$1" >/dev/null 2>&1; then cat "$1"; else as_user "$(stat -c %u "$1")" "$(stat -c %g "$1")" cat "$1"; fi
}

# inspect PATH: exit code 4 is for an incomplete snapshot, which is better than none.
inspect() (
    set -o pipefail
    case $1 in
        s3://*) with_snapshot inspect "$1" ;;
        *) read_snapshot "$1" | with_snapshot inspect - ;;
    esac || [ $? = 4 ]
)

# restore LABEL PATH: without a path, the snapshot is standard input.
restore() {
    echo "$1" | write $home/restoring
    case $2 in
        '') with_snapshot restore - --data $data ;;
        s3://*) with_snapshot restore "$2" --data $data ;;
        *) read_snapshot "$2" | with_snapshot restore - --data $data ;;
    esac
    mv $home/restoring $home/restored
    sync $home
}
