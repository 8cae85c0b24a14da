#!/bin/sh
# Replaces the pods of kubernetes.yaml, one at a time, and ends when all new ones are ready. Arguments go to kubectl:
#
#   sh roll.sh --namespace storage
#
# It only asks for evictions. The disruption budget grants one if all other pods are ready.
set -eu

pods() {
    kubectl "$@" get pods --selector app=flotilla --output \
        'jsonpath={range .items[*]}{.metadata.name} {.metadata.namespace} {.metadata.uid} {.status.conditions[?(@.type=="Ready")].status}{"\n"}{end}'
}

old=$(pods "$@")
[ -n "$old" ] || { echo 'there are no pods of Flotilla: give --namespace' >&2 && exit 1; }
kubectl "$@" get poddisruptionbudget flotilla >/dev/null ||
    { echo 'without the disruption budget of kubernetes.yaml all pods would stop at once: apply it first' >&2 && exit 1; }
count=$(echo "$old" | wc -l)
while :; do
    now=$(pods "$@") replaced=0
    while read -r name namespace uid ready; do
        if [ -n "$uid" ] && echo "$old" | grep -qF " $uid "; then
            printf '%s: ' "$name"
            # With the uid, a pod that was replaced meanwhile stays.
            printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"},"deleteOptions":{"preconditions":{"uid":"%s"}}}\n' \
                "$name" "$uid" | kubectl "$@" create --raw "/api/v1/namespaces/$namespace/pods/$name/eviction" -f - >/dev/null &&
                echo evicted
        elif [ "$ready" = True ]; then
            replaced=$((replaced + 1))
        fi
    done <<END
$now
END
    echo "$replaced of $count pods are new and ready"
    [ "$replaced" -lt "$count" ] || exit 0
    sleep 3
done
