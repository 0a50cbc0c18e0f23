# Recovers from the permanent loss of the quorum. This can lose writes: read docs/disaster-recovery.md
# first. In this example, dialkv-0 and dialkv-1 are the survivors of five pods.
#
# 1. Stop all nodes, and collect a report from the volume of each survivor:
#
#   set -- dialkv-0 dialkv-1
#   start() { sed "s/SURVIVOR/$1/" recover.yaml | kubectl replace --force -f - && kubectl wait --for=condition=Ready --timeout=5m pod/recover-$1; }
#   kubectl scale statefulset dialkv --replicas 0
#   kubectl wait --for=delete --timeout=5m pod "$@"
#   mkdir reports
#   for pod; do start $pod && kubectl exec recover-$pod -- kvctl node recover --data /data -o json >reports/$pod; done
#   kubectl create configmap dialkv-reports --from-file reports
#
# 2. Restart the pods so that they see all reports, and review the plan:
#
#   for pod; do start $pod; done
#   kubectl exec recover-$1 -- kvctl cluster recover --data /data $(printf ' --from /reports/%s' "$@")
#
# 3. Apply the plan, and delete the claims of the lost pods, which must never return with their data:
#
#   for pod; do kubectl exec recover-$pod -- kvctl cluster recover --data /data $(printf ' --from /reports/%s' "$@") --yes; done
#   kubectl delete pod -l app=dialkv-recover
#   kubectl delete configmap dialkv-reports
#   kubectl delete pvc data-dialkv-2 data-dialkv-3 data-dialkv-4
#
# 4. Give each lost pod a new id and certificate, as the top of dialkv.yaml shows, and make sure that its
#    join names a survivor. Then start the nodes, and remove the old ids:
#
#   kubectl apply -f dialkv.yaml
#   kubectl rollout status statefulset dialkv
#   for id in dialkv-2 dialkv-3 dialkv-4; do kubectl exec $1 -- kvctl cluster remove $id --dead; done
#
# A pod on a lost machine stays Terminating and keeps its claim. Power the machine off, and run kubectl delete node.

apiVersion: v1
kind: Pod
metadata:
  name: recover-SURVIVOR
  labels: {app: dialkv-recover}
spec:
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: kvctl
      image: dialkv # the same as in dialkv.yaml
      # The image has no sleep. This command keeps the pod running, because it waits for input.
      command: [kvctl, backup, verify, "-"]
      stdin: true
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: reports, mountPath: /reports, readOnly: true}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - {name: tmp, emptyDir: {}}
    - name: data
      persistentVolumeClaim: {claimName: data-SURVIVOR}
    - name: reports
      configMap: {name: dialkv-reports, optional: true}
