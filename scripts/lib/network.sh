#!/usr/bin/env bash
# A coordinator with storage nodes on this machine, for scripts/start, scripts/demo and scripts/check-examples.

# shellcheck source=scripts/lib/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

readonly ZONES=3 WAIT_SECONDS=60 STOP_SECONDS=20
export GRPC_PORT=${GRPC_PORT:-8080} HTTP_PORT=${HTTP_PORT:-8090} METRICS_PORT=${METRICS_PORT:-8091}
readonly STORE_PORT=${STORE_PORT:-9001} GATEWAY_PORT=${GATEWAY_PORT:-8070} S3_PORT=${S3_PORT:-8071}
# There is no authentication, so web pages must not reach the servers under names of their own.
readonly ALLOW_HOSTS=${ALLOW_HOSTS:-localhost}

bin=
data=
coordinator_pid=
gateway_pid=
# Process ids of the storage nodes by number.
store_pids=()

# Prints the last log lines of a program before the error.
fail_with_log() {
    printf '\n---- last log lines of %s\n' "$1" >&2
    tail -n 20 "$data/$1.log" >&2 || true
    printf -- '----\n' >&2
    fail "$2"
}

is_running() { [[ -n $1 ]] && kill -0 "$1" 2>/dev/null; }

# Stops a program, and kills it if it does not exit in time.
stop() {
    local pid=$1 tenths=$((STOP_SECONDS * 10))
    is_running "$pid" || return 0
    kill -TERM "$pid" 2>/dev/null || true
    while is_running "$pid" && ((tenths-- > 0)); do sleep 0.1; done
    if is_running "$pid"; then
        printf 'process %s does not stop; killing it\n' "$pid" >&2
        kill -KILL "$pid" 2>/dev/null || true
    fi
    wait "$pid" 2>/dev/null || true
}

stop_network() {
    # Stop everything even if the reader of the output has closed the pipe.
    trap '' INT TERM HUP PIPE
    if [[ -n $coordinator_pid ]]; then step "Stopping" 2>/dev/null || true; fi
    local pid
    for pid in "$gateway_pid" ${store_pids[@]+"${store_pids[@]}"} "$coordinator_pid"; do stop "$pid"; done
}

is_taken() { (($1)) && (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

store_port() { echo $((STORE_PORT ? STORE_PORT + $1 - 1 : 0)); }

# Checks the ports of the coordinator and of this many storage nodes, and those in further variables.
require_free_ports() {
    local variable number taken=
    for ((number = 1; number <= $1; number++)); do
        if is_taken "$(store_port "$number")"; then taken=" STORE_PORT=0"; fi
    done
    for variable in GRPC_PORT HTTP_PORT METRICS_PORT "${@:2}"; do
        if is_taken "${!variable}"; then taken+=" $variable=0"; fi
    done
    [[ -z $taken ]] || fail "ports are in use. Choose others, or 0 for any free one:$taken $0"
}

# Uses the binaries in a directory. If it is empty, builds them with a profile: dev or release.
find_binaries() {
    bin=$1
    if [[ -z $bin ]]; then
        has cargo cc || fail "install Rust (https://rustup.rs) and a C compiler"
        step "Building (the first build takes several minutes)"
        if [[ $2 == dev ]]; then
            build_dev --bin coordinator --bin store --bin gateway
        else
            (cd "$repository" && cargo build --locked --profile "$2" -p zephyrfs-coordinator -p zephyrfs-store -p zephyrfs-gateway)
        fi
        bin=$(target_directory)/${2/dev/debug}
    fi
    [[ -x $bin/coordinator && -x $bin/store ]] || fail "$bin does not contain coordinator and store"
    bin=$(cd "$bin" && pwd)
}

# Starts a program in the data directory, without the caller's variables, which may refer to another deployment.
launch() {
    local log=$data/$1.log
    if [[ -e $log ]]; then mv "$log" "$log.previous"; fi
    : >"$log"
    (cd "$data" && exec env -i LOG_FORMAT=json "${@:2}" >"$log" 2>&1) &
}

# Waits until a program with a name and a process id has logged a message.
wait_for() {
    local until=$((SECONDS + WAIT_SECONDS))
    until grep -q "\"$3\"" "$data/$1.log"; do
        is_running "$2" || fail_with_log "$1" "$1 has exited"
        ((SECONDS < until)) || fail_with_log "$1" "$1 is not ready after $WAIT_SECONDS seconds"
        sleep 0.1
    done
}

logged_port() { sed -n "s/.*\"Coordinator ready\".*\"$1\":\([0-9]*\).*/\1/p" "$data/coordinator.log"; }

# Starts the coordinator with these variables, and sets those of its ports.
start_coordinator() {
    launch coordinator DATA_PATH=coordinator SHUTDOWN_DELAY=0s "GRPC_PORT=$GRPC_PORT" "HTTP_PORT=$HTTP_PORT" \
        "METRICS_PORT=$METRICS_PORT" "HTTP_ALLOWED_HOSTS=$ALLOW_HOSTS" "$@" \
        "$bin/coordinator" --set={grpc,http,health}.listen_address=127.0.0.1
    coordinator_pid=$!
    wait_for coordinator "$coordinator_pid" "Coordinator ready"
    GRPC_PORT=$(logged_port grpcPort) HTTP_PORT=$(logged_port httpPort) METRICS_PORT=$(logged_port metricsPort)
}

# Starts this many storage nodes, and the coordinator with any further variables. The caller runs stop_network when it exits.
start_network() {
    trap 'exit 130' INT
    trap 'exit 143' TERM
    trap 'exit 129' HUP
    trap 'exit 141' PIPE
    step "Starting a coordinator and $1 storage nodes in $ZONES zones"
    start_coordinator LOG_LEVEL=info "${@:2}"
    local number
    for ((number = 1; number <= $1; number++)); do start_store "$number"; done
}

# Starts the storage node with this number.
start_store() {
    launch "store-$1" "$bin/store" --coordinator "http://127.0.0.1:$GRPC_PORT" --data "store-$1" \
        --listen "127.0.0.1:$(store_port "$1")" --id "store-$1" --zone "zone-$((($1 - 1) % ZONES + 1))" --host "host-$1"
    store_pids[$1]=$!
    wait_for "store-$1" $! Registered
}

start_gateway() {
    [[ -x $bin/gateway ]] || fail "$bin does not contain gateway"
    [[ -e $data/gateway.key ]] || "$bin/coordinator" key create "$data/gateway.key" >/dev/null
    launch gateway "$bin/gateway" --endpoint "http://127.0.0.1:$HTTP_PORT" --gateway-key gateway.key \
        --listen "127.0.0.1:$GATEWAY_PORT" --s3-listen "127.0.0.1:$S3_PORT" --allow-host "$ALLOW_HOSTS"
    gateway_pid=$!
    wait_for gateway "$gateway_pid" "Gateway ready"
}

gateway_url() { sed -n "s/.*\"Gateway ready\".*\"$1\":\"\([^\"]*\).*/\1/p" "$data/gateway.log"; }

print_addresses() {
    step "Ready"
    if [[ -n $gateway_pid ]]; then
        printf '  %-14s %s\n' "Your files" "$(gateway_url http)" S3 "$(gateway_url s3) (key and secret: zephyrfs)"
    fi
    printf '  %-14s %s\n' "Status page" "http://127.0.0.1:$HTTP_PORT" "API docs" "http://127.0.0.1:$HTTP_PORT/docs/" \
        Metrics "http://127.0.0.1:$METRICS_PORT/metrics" gRPC "127.0.0.1:$GRPC_PORT" "Data and logs" "$data" \
        "Store a file" "$bin/coordinator file put PATH --endpoint http://127.0.0.1:$HTTP_PORT"
}

run_until_interrupted() {
    step "Running until Ctrl-C"
    while is_running "$coordinator_pid"; do sleep 0.5; done
    fail_with_log coordinator "the coordinator has exited"
}
