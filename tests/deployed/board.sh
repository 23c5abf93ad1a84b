# Makes a board without a network of this mount namespace. It needs root.
# The board has FogFun's binary, and Debian's Python without any package. Scripts stand in for ssh and systemd.
[ ! -e /usr/bin/fogfun ] || { echo "The board would inherit /usr/bin/fogfun: use a machine without it."; exit 1; }
for directory in etc opt usr/local var/lib var/log; do
    mkdir -p "layers/$directory/upper" "layers/$directory/work"
    layer=$PWD/layers/$directory
    mount -t overlay -o "lowerdir=/$directory,upperdir=$layer/upper,workdir=$layer/work" board "/$directory"
done
mount -t tmpfs board /run
for directory in /usr/lib/python3/dist-packages /usr/local/lib/python3*/dist-packages /etc/mosquitto; do
    [ ! -d "$directory" ] || mount -t tmpfs board "$directory"
done
mkdir -p /run/systemd/system /usr/local/sbin
ln -sf /usr/bin/python3 /usr/local/sbin/python3
ip link set lo up
on_board=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
export PATH="$LAPTOP_PYTHON:$on_board" PYTHONDONTWRITEBYTECODE=1
program() { { echo '#!/bin/bash'; cat; } >"/usr/local/sbin/$1"; chmod +x "/usr/local/sbin/$1"; }

program ssh <<END
[[ \$* != *'-- away sh'* ]] || exit 255
[[ \${!#} != 'sh '* ]] || exec env -i -C / PATH=$on_board sh -c "\${!#}"
END
program docker <<<'exit 1'
program journalctl <<<'cat /run/log'
# The service runs its check and its node as the unit's last lines say, and tells no readiness.
program systemctl <<'END'
unit() { cat /etc/systemd/system/fogfun.service{,.d/*.conf} /run/systemd/system/*/*.conf 2>/dev/null; }
setting() { unit | sed -n "s/^$1=//p"; }
# An empty setting drops the files before it.
variables() { setting EnvironmentFile | tac | sed '/^$/,$d; s/^-//' | tac | xargs cat 2>/dev/null; }
runs() { ! flock --nonblock /run/node.lock true; }
stop() { ! runs || kill "$(</run/node.pid)"; flock /run/node.lock true; }
start() {
    eval "export $(setting Environment | xargs)"
    eval "$(variables | sed -E '/="/!s/=(.*)/="\1"/' | sed -n 's/^[A-Z]/export &/p')"
    echo "$(setting ExecStart | grep -o '/opt/fogfun/[0-9]*' | tail -n 1) ${UNIT:-none}" >>/run/starts
    install -d -o fogfun /var/lib/fogfun && cd /var/lib/fogfun || return
    exec </dev/null >/run/log 2>&1 9>&-
    eval "$(setting ExecStartPre)" || return
    (flock 8; eval "exec setpriv --reuid fogfun --regid fogfun --clear-groups $(setting ExecStart | tail -n 1)") 8>/run/node.lock &
    echo $! >/run/node.pid
    until grep -q ^ready /run/log; do kill -0 $! || return; sleep 0.1; done
}
case $* in
    show*ExecStart*) echo "argv[]=$(setting ExecStart | tail -n 1)" ;;
    cat*) unit ;;
    '--quiet is-active fogfun') runs ;;
    'is-active fogfun') runs && echo active || echo inactive ;;
    '--quiet is-enabled mosquitto') [ -e /run/mosquitto-enabled ] ;;
    *is-active* | *is-enabled*) false ;;
    stop*) stop ;;
    *restart*) stop; start ;;
esac
END

new_card() {
    systemctl stop fogfun
    rm -rf /opt/fogfun /var/lib/fogfun /etc/fogfun /etc/default/fogfun /etc/systemd/system/fogfun.service*
    "$FOGFUN" install >/dev/null
}

# call METHOD: prints the reply of the room `a`.
call() {
    python3 - "$1" <<'END'
import sys, urllib.request as http
request = http.Request(f"http://127.0.0.1:8090/home/room/a/{sys.argv[1]}", b"", {"prefer": "wait=60"} if sys.argv[1] == "count" else {})
print(http.build_opener(http.ProxyHandler({})).open(request).read().decode())
END
}

# deploy CODE ARGUMENT...: fails unless the command exits with this code.
deploy() {
    wanted=$1 code=0
    shift
    "$FOGFUN" deploy "$@" >../said 2>&1 || code=$?
    cat ../said
    [ $code = "$wanted" ]
}
said() { grep -qF -e "$1" ../said; }
counts() { call count | grep -F "$1"; }

new_card
mkdir home
cd home
cat >app.py <<'END'
import os, pathlib
from fogfun import App, Function, on_request

app = App("home")
UNIT = os.environ.get("UNIT", "none")

class Room(Function, app=app):
    total: int = 0

    @on_request
    def count(self) -> str:
        self.total += 1
        token = pathlib.Path(__file__).with_name("cloud-token")
        return f"{self.total} {UNIT} {token.exists() and token.read_text()}"

    @on_request
    def note(self):
        len("noted")
END
set -x
