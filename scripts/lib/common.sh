#!/usr/bin/env bash
# Shared by the scripts. Handles --help, which prints the comment at the top of the script. Works with the bash 3.2 of macOS.

if [[ ${1:-} == -h || ${1:-} == --help ]]; then
    sed -n '2,/^set /{/^set /d;s/^# \{0,1\}//p;}' "$0"
    exit 0
fi

repository=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/zephyrfs-coordinator

# Long tests with random or exhaustive inputs, or with large simulated networks. They form the group simulations of scripts/test.
# shellcheck disable=SC2034 # Used by scripts/test and scripts/check.
readonly SIMULATED=(tests::cluster:: conformance:: random_stories_ seed_decides_ tests::simulation:: kv::tests::
    snapshots::power:: snapshots::transfer:: log_migration:: _survive_power_cuts_ flipped_bits_and_
    room:: conversions:: outage_tests:: planted_bugs_)

step() { printf '\n== %s\n' "$*"; }

fail() {
    printf '%s: %s\n' "${0##*/}" "$*" >&2
    exit 1
}

# Succeeds if all of these programs exist.
has() {
    local program
    for program in "$@"; do command -v "$program" >/dev/null || return 1; done
}

has_postgres() { compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || has initdb; }

has_python() { python3 -c 'import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 10))' 2>/dev/null; }

target_directory() {
    (cd "$repository" && cargo metadata --no-deps --format-version 1) |
        sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p'
}

# Builds targets as the tests do. A selection of packages would change the features of dependencies, and compile them again.
build_dev() { (cd "$repository" && cargo build --workspace --locked "$@"); }

# Installs scripts/NAME/requirements.txt into the cache, once. Prints the directory of the virtual environment.
python_tools() {
    local requirements=$repository/scripts/$1/requirements.txt venv
    venv=$cache/${1##*/}-$(cksum <"$requirements" | cut -d ' ' -f 1)
    if [[ ! -e $venv/complete ]]; then
        has_python && python3 -m venv --clear "$venv" >&2 &&
            "$venv/bin/pip" install --quiet --disable-pip-version-check --requirement "$requirements" >&2 &&
            touch "$venv/complete" || return 1
    fi
    echo "$venv"
}

# Installs the packages of scripts/NAME/package-lock.json into the cache, once. Prints their directory.
npm_tools() {
    local package=$repository/scripts/$1 tools
    tools=$cache/npm-${1##*/}-$(cksum <"$package/package-lock.json" | cut -d ' ' -f 1)
    if [[ ! -e $tools/complete ]]; then
        mkdir -p "$tools" && cp "$package/package.json" "$package/package-lock.json" "$tools" &&
            npm ci --prefix "$tools" --cache "$cache/npm" --silent --no-audit --no-fund --ignore-scripts >&2 &&
            touch "$tools/complete" || return 1
    fi
    echo "$tools"
}

# .ci/install puts SeaweedFS, S3 clients, nginx, Helm, grpcurl, actionlint and cargo-deny into the cache. Debian has PgBouncer and iproute2 in /usr/sbin.
PATH=$PATH:$cache/seaweedfs-4/bin:$cache/s3-clients/bin:$cache/s3-tools/bin:$cache/helm-4.2/bin:$cache/grpcurl-1.9/bin:$cache/actionlint-1.7/bin:$cache/cargo-deny-0.19/bin:/usr/sbin
# Incremental builds make a first build slower, and leave gigabytes behind.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
# Many small units help only those builds.
if [[ $CARGO_INCREMENTAL == 0 ]]; then export CARGO_PROFILE_DEV_CODEGEN_UNITS=${CARGO_PROFILE_DEV_CODEGEN_UNITS:-4}; fi
export PYTHONDONTWRITEBYTECODE=1
