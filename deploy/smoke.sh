#!/usr/bin/env bash
# Installs the chart into a new namespace, runs jobs through an upgrade, and checks that each ran once.
# It then removes the namespace, and the schema that it has created in the database.
set -euo pipefail

if [[ $# -lt 3 || ! -s $1 || ${2##*/} != *:* || ! -s $3 ]]; then
    cat >&2 <<END
Usage: $0 KUBECONFIG IMAGE:TAG DSN_FILE [HELM_OPTION...]

  KUBECONFIG  a kubeconfig file, whose current context names the cluster
  IMAGE:TAG   any image that is built from deploy/Containerfile
  DSN_FILE    a file with the DSN of a database that pods can reach, and in which they may create a schema
END
    exit 2
fi
kubeconfig=$1 image=$2 dsn_file=$3
shift 3
here=$(dirname "$0")
namespace=rota-smoke-$RANDOM$RANDOM

# These would override the kubeconfig.
unset "${!HELM_KUBE@}" KUBERNETES_MASTER KUBERNETES_SERVICE_HOST
kubectl() { command kubectl --kubeconfig "$kubeconfig" --namespace "$namespace" "$@"; }
helm() { command helm --kubeconfig "$kubeconfig" --namespace "$namespace" "$@"; }
step() { kubectl exec service/smoke-rota-console --container console -- python3 /smoke/smoke_app.py "$1"; }

deploy() {
    helm upgrade --install smoke "$here/helm/rota" --wait --values - "${@:2}" >/dev/null <<END
image: {repository: "${image%:*}", tag: "${image##*:}"}
app: /smoke/smoke_app.py:app
database: {secretName: smoke}
settings: {schema: ${namespace//-/_}, stop_grace_s: 10m}
worker: {extraEnv: [{name: SMOKE_REVISION, value: $1}]}
extraVolumes: [{name: smoke, configMap: {name: smoke}}]
extraVolumeMounts: [{name: smoke, mountPath: /smoke}]
END
}

clean_up() {
    local status=$?
    set +e
    if ((status)); then
        kubectl get pods
        kubectl logs --selector app.kubernetes.io/instance=smoke --prefix --tail 20
    fi
    step drop || { echo "If the schema ${namespace//-/_} exists, drop it yourself." >&2; status=1; }
    helm uninstall smoke --ignore-not-found || status=1
    kubectl delete namespace "$namespace" || status=1
    exit "$status"
}

# Without a current context, kubectl would try localhost.
kubectl config current-context
kubectl create namespace "$namespace"
trap clean_up EXIT
kubectl create secret generic smoke --from-file=dsn="$dsn_file"
kubectl create configmap smoke --from-file="$here/smoke_app.py"

deploy old "$@"
old_pod=$(kubectl get pods --selector app.kubernetes.io/component=worker --output name | sed -n 1p)
step start
deploy new "$@"
kubectl wait "$old_pod" --for=condition=Ready=false --timeout=5m
step finish
