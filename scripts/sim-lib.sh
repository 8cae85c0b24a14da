# shellcheck shell=bash
# Shared by soak.sh, sim-coverage.sh and random-mutations.sh, which run seeds of both simulators for some time. The last
# two first replace a few objects of the release build. All work in the root of the source tree.

# The code of transactions, watches and hard rules.
# shellcheck disable=SC2034 # for the scripts that source this file
default_paths=(runtime/txn runtime/node/txn runtime/node/watch runtime/pd/plan/rules.c runtime/pd/plan/enforce.c)

# sources_in PATH...: prints the product's C files.
sources_in() { git ls-files "$@" | grep '\.c$' | grep -v '_test\.c$\|/testing/'; }

build_release() {
    cmake --preset release >/dev/null
    cmake --build --preset release -j"${JOBS:-$(nproc)}" --target "$@" >build/release/build.log 2>&1 ||
        { tail -30 build/release/build.log && exit 1; }
}

# release_commands TARGET...: prints the commands that build them, without a launcher such as ccache, which changes paths.
release_commands() { ninja -C build/release -t commands "$@" | sed 's|^[^ ]*ccache ||'; }

# compile_like SOURCE FILE OBJECT FLAG...: compiles FILE with the command of SOURCE, and further flags.
compile_like() {
    local command
    command=$(release_commands flotilla raft_sim | grep -F -- " -c $PWD/$1")
    eval "${command%% -MD *}" "$(printf ' %q' -iquote "$PWD/${1%/*}" -w "${@:4}" -o "$PWD/$3" -c "$PWD/$2")"
}

# link_like TARGET PROGRAM ARGUMENT...: links a program. Objects among the arguments replace those in the libraries.
link_like() {
    local command output
    # The client's objects are listed for the commands in Lua. Simulations take them from their library.
    command=$(release_commands "$1" | tail -1 | sed 's| client/[^ ]*\.o||g')
    output=$(printf ' %q' -o "$PWD/$2" "${@:3}")
    (cd build/release && eval "${command/ -o bin\/$1/"$output"}")
}

# Sets `ticks` to the CPU time of this shell's ended children, in hundredths of a second.
read_ticks() {
    local stat
    read -ra stat </proc/$BASHPID/stat
    ticks=$((stat[15] + stat[16]))
}

# fails PROGRAM LOG OPTION...: succeeds if the run fails or does not end. A void run (exit code 3) has not failed.
fails() {
    local status=0
    (ulimit -c 0 -t 30 -v $((8 << 20)) && exec "$1" sim "${@:3}") >"$2" 2>&1 || status=$?
    [[ $status != [03] ]]
}

# simulate_for SECONDS PROGRAM LOG ON_FAILURE: runs seeds from SEED (1) on, and gives each simulator half of the CPU time.
# Fifteen seeds of sixteen are short. The others run a cluster for one virtual minute, or a storm with transactions. After
# a failure it calls ON_FAILURE with the run's options, and ends if that succeeds. Sets `used_ticks` and `runs`.
simulate_for() {
    local cluster=${SEED:-1} storm=${SEED:-1} spent=(0 0) which options began has_failed ticks
    for ((used_ticks = 0, runs = 1; used_ticks < 100 * $1; runs++)); do
        which=$((spent[1] < spent[0]))
        if ((which == 0)); then
            options=(--seed "$cluster" --short --no-shrink)
            ((cluster % 16 != 15)) || options=(--seed "$cluster" --minutes 1 --no-shrink)
            ((cluster++ / 3 % 5 != 1)) || options+=(--nodes 5 --joiners 2)
        else
            options=(--storm --short --seed "$storm")
            ((storm++ % 16 != 15)) || options=(--storm --seed $((storm - storm % 7)))
        fi
        read_ticks && began=$ticks has_failed=''
        if fails "$2" "$3" "${options[@]}"; then has_failed=yes; fi
        read_ticks
        spent[which]=$((spent[which] + ticks - began)) used_ticks=$((used_ticks + ticks - began))
        if [ -n "$has_failed" ] && "$4" "${options[@]}"; then return 0; fi
    done
    return 1
}

reason() { { grep -m1 -E 'Assertion|broken invariant|FAILED.' "$1" || tail -1 "$1"; } | cut -c1-160; }
