# Several clusters that run at the same time, each with a name. Source it after scripts/lib.sh.
# shellcheck shell=bash disable=SC2034,SC2154 # the variables of scripts/lib.sh

declare -A program_of endpoint_of dir_of pids_of

# start_cluster NAME PROGRAM DIR COUNT [CONFIG]
start_cluster() {
    flotilla=$2 cluster_pids=()
    cluster_run "${@:3}"
    program_of[$1]=$2 dir_of[$1]=$3 endpoint_of[$1]=$FLOTILLA_ENDPOINT pids_of[$1]=${cluster_pids[*]}
}

# on NAME COMMAND...: runs the command for that cluster.
on() {
    local id
    flotilla=${program_of[$1]} FLOTILLA_ENDPOINT=${endpoint_of[$1]} cluster_dir=${dir_of[$1]} cluster_pids=()
    for id in ${pids_of[$1]}; do cluster_pids[${#cluster_pids[@]} + 1]=$id; done
    "${@:2}"
    pids_of[$1]=${cluster_pids[*]}
}

# Kills all clusters, and deletes their data.
kill_clusters() {
    local name
    cluster_kill_all # a node that has just started is not in $pids_of yet
    for name in "${!pids_of[@]}"; do
        on "$name" cluster_kill_all
        rm -rf "${dir_of[$name]}"
    done
    pids_of=() cluster_ports=()
}
