#!/bin/sh
# Installs an application's packages, in the directory of a new version: packages.sh [ENVIRONMENT...]
#
# The Python environment also sees the system's packages, such as those for a board's pins. It needs pip and
# the network only for what this machine lacks: StateFun's SDK is copied from the first ENVIRONMENT that has it.
# If an ENVIRONMENT was made from the same Python and requirements, the new one is a copy of it.
set -e
cd app
# -I hides root's own packages and variables, which the service will not have.
python='../venv/bin/python3 -I'

fail() { echo "$1" >&2; exit 1; }
need() { command -v "$1" >/dev/null || fail "The service needs the system's $1: sudo apt install $1"; }
imports() { $python -c "import $1" 2>/dev/null; }

# run REMEDY COMMAND...
run() {
    remedy=$1
    shift
    echo "run        $*"
    "$@" || fail "$1 failed: $remedy."
}

venv() { run 'sudo apt install python3-venv' python3 -I -m venv --system-site-packages "$@" ../venv; }
pip() { $python -m pip --quiet --no-cache-dir --disable-pip-version-check "$@"; }
need_pip() { [ -e ../venv/bin/pip ] || venv; }

# Prints all that decides what pip installs: the Python, the requirements, and the files that these name.
recipe() (
    python3 -I -c 'import sys, sysconfig; print(sys.executable, sysconfig.get_config_var("SOABI"))'
    [ -e requirements.txt ] || return 0
    lines=$(cat requirements.txt)
    # An option such as -r may lead to further lists.
    if grep -q '^[[:space:]]*-' requirements.txt; then
        lines=$(find . -type f -name '*.txt' -print0 | sort -z | xargs -0 grep -ah '')
    fi
    printf '%s\n' "$lines"
    set -f
    for word in $(printf '%s\n' "$lines" | sed 's/#.*//; s/file:/ /; s/[][;=[:space:]]/ /g'); do
        case $word in
            # An editable package points into this version.
            -e* | --editable) pwd ;;
            /*) [ ! -f "$word" ] || cksum "$word" ;;
            *) [ ! -e "$word" ] || find "./$word" -type f -exec cksum {} + | sort ;;
        esac
    done
)

# reuse ENVIRONMENT: hard links cost the card almost no writes. So no later step may change a file in place.
reuse() {
    echo 'keep       the Python packages, because requirements.txt and Python are the same'
    cp -al "$1" ../venv
    rm -rf ../venv/lib/*/site-packages/fogfun
    # The scripts of packages name their interpreter by its path.
    old=$(basename "$(dirname "$1")") new=$(basename "$(dirname "$PWD")")
    grep -rlIZF "/$old/venv" ../venv/bin | xargs -0r sed -i "s|/$old/venv|/$new/venv|g"
}

create() {
    venv --without-pip
    if grep -qs '^[[:space:]]*[^#[:space:]]' requirements.txt; then
        need_pip
        run 'correct requirements.txt, or check the network' pip install -r requirements.txt
    fi
}

if [ -e requirements.txt ] || [ -n "$(find . -name '*.py')" ]; then
    need python3
    # `pip freeze` lists FogFun itself, which must match the binary instead. An editable FogFun is listed
    # by its URL, or by its path below a comment.
    [ ! -e requirements.txt ] || sed -i -E -e 's/^fogfun([[:space:]=<>~!@;].*)?$//I' \
        -e 's/^-e .*#egg=fogfun[[:space:]]*$//' -e '/^# Editable .*\(fogfun==/{n;s/^-e .*//}' requirements.txt
    recipe | sha256sum >../recipe
    for environment; do
        if cmp -s ../recipe "$environment/../recipe" && "$environment/bin/python3" -I -c 'import statefun' 2>/dev/null; then
            reuse "$environment"
            break
        fi
    done
    [ -d ../venv ] || create
    packages=$(echo ../venv/lib/*/site-packages)
    [ ! -d ../python ] || cp -r ../python/fogfun "$packages"
    for environment; do
        imports statefun && break
        for package in "$environment"/lib/*/site-packages/statefun "$environment"/lib/*/site-packages/google; do
            [ ! -d "$package" ] || [ -e "$packages/${package##*/}" ] || cp -rL --no-preserve=mode "$package" "$packages"
        done
    done
    if ! imports statefun; then
        need_pip
        # The SDK would ask for a protobuf below 4, which is slow on current Pythons.
        run 'check the network' pip install --no-deps apache-flink-statefun==3.3.0 'protobuf>=3.20'
    fi
    # The service cannot write the compiled files itself. Its first start reports any error in the code.
    imports fogfun || true
    $python -m compileall -qq . "$packages/fogfun" || true
    find . -name __pycache__ -exec chgrp -R --reference=. {} +
fi
rm -rf ../python

if [ -e package.json ]; then
    need npm
    run 'correct package.json, or check the network' npm install --omit=dev --no-audit --no-fund
fi
