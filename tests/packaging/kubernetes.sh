#!/usr/bin/env bash
# Gives the files of examples/containers to a real control plane of Kubernetes on loopback, under the pod security level
# "restricted". There is no kubelet, so no container runs: containers.sh runs their commands.
#
#   micromamba create -p DIR -c conda-forge kubernetes-server kubernetes-client etcd    and put DIR/bin into PATH
for program in kube-apiserver kube-controller-manager kubectl etcd openssl; do
    command -v $program >/dev/null && continue
    echo "SKIP: no $program in PATH (conda-forge: kubernetes-server, kubernetes-client, etcd)"
    exit 77
done
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
files=examples/containers servers=() port=$(free_ports 3)
etcd_url=http://127.0.0.1:$((port + 1)) peer_url=http://127.0.0.1:$((port + 2)) token=$(openssl rand -hex 16)
clean_up() { for process in "${servers[@]}"; do kill -9 "$process" && wait "$process"; done 2>/dev/null; }
serve() {
    "$@" >"$tmp/$1.log" 2>&1 &
    servers+=($!)
}

# No client may find another cluster.
unset "${!KUBE@}" "${!ETCD_@}"
export KUBECONFIG=$tmp/config HOME=$tmp
cat >"$KUBECONFIG" <<END
apiVersion: v1
kind: Config
clusters: [{ name: test, cluster: { server: "https://127.0.0.1:$port", certificate-authority: apiserver.crt } }]
users: [{ name: test, user: { token: "$token" } }]
contexts: [{ name: test, context: { cluster: test, user: test } }]
current-context: test
END
echo "$token,test,test,system:masters" >"$tmp/tokens"
openssl ecparam -genkey -name prime256v1 -noout -out "$tmp/accounts.key"

case_of 'the control plane starts'
serve etcd --data-dir "$tmp/etcd" --listen-client-urls "$etcd_url" --advertise-client-urls "$etcd_url" \
    --listen-peer-urls "$peer_url" --initial-advertise-peer-urls "$peer_url" --initial-cluster "default=$peer_url"
serve kube-apiserver --etcd-servers "$etcd_url" --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port "$port" \
    --endpoint-reconciler-type none --service-cluster-ip-range 10.0.0.0/24 --cert-dir "$tmp" --token-auth-file "$tmp/tokens" \
    --anonymous-auth=false --service-account-issuer test --service-account-key-file "$tmp/accounts.key" \
    --service-account-signing-key-file "$tmp/accounts.key"
until_does kubectl get --raw /readyz
[ "$failures" = 0 ] || die "$(tail -n 5 "$tmp"/*.log)"
serve kube-controller-manager --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false \
    --controllers serviceaccount,statefulset,job,deployment,replicaset,disruption

use_namespace() {
    run 0 kubectl create namespace "$1"
    run 0 kubectl config set-context test --namespace "$1"
    until_does kubectl get serviceaccount default
}
restrict() { run 0 kubectl label namespace "$1" pod-security.kubernetes.io/{enforce,warn}=restricted; }
apply() { run 0 kubectl apply --validate=strict --warnings-as-errors -f "$1"; }
field() { kubectl get "$1" -o "jsonpath={.items[*].$2}"; }
volumes() { field pvc metadata.uid && field pods 'spec.volumes[*].persistentVolumeClaim.claimName'; }

case_of 'a restricted namespace admits the pods of stores, backups and the follower'
use_namespace new
restrict new
apply $files/kubernetes.yaml
apply $files/backup.yaml
[ "$failures" = 0 ] || die 'the files are refused'
until_says 'flotilla-0 flotilla-1 flotilla-2' field pods metadata.name
run 0 kubectl create job now --from cronjob/flotilla-backup
until_says now- field pods metadata.name
apply $files/follow.yaml
until_says flotilla-follow- field pods metadata.name

case_of 'it refuses a pod without the seccomp profile'
grep -v seccompProfile $files/backup.yaml >"$tmp/backup.yaml"
run 0 kubectl apply -f "$tmp/backup.yaml"
run 0 kubectl create job refused --from cronjob/flotilla-backup
until_says 'violates PodSecurity' field events message

# In place of the kubelet.
report_ready() {
    while sleep 1; do
        for pod in $(kubectl get pods --field-selector status.phase=Pending -o name); do
            kubectl patch "$pod" --subresource status -p '{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}'
        done
    done
}

case_of 'roll.sh gives the profile to the pods of release 0.5, which keep their volumes'
use_namespace old
grep -v seccompProfile $files/kubernetes.yaml >"$tmp/kubernetes.yaml"
apply "$tmp/kubernetes.yaml"
serve report_ready
until_says 'Running Running Running' field pods status.phase
run 0 volumes
says data-flotilla-2
before=$out
restrict old
apply $files/kubernetes.yaml
until_says 2 field statefulsets status.observedGeneration
run 0 timeout 120 sh $files/roll.sh
run 0 field pods spec.securityContext.seccompProfile.type
is 'RuntimeDefault RuntimeDefault RuntimeDefault'
run 0 volumes
is "$before"
finish
