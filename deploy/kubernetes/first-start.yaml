# Creates a cluster on the volume of dialkv-0, once. The pods of dialkv.yaml only ever join, so none
# of them can start a second cluster, in whatever order they start and whichever volume is lost.
#
#   kubectl apply -f first-start.yaml
#   kubectl wait --for=condition=Ready --timeout=5m pod/dialkv-first-start
#   kubectl delete pod dialkv-first-start
#   kubectl apply -f dialkv.yaml

apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-dialkv-0 # the StatefulSet uses this claim
  labels: {app: dialkv}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 20Gi}
---
apiVersion: v1
kind: Pod
metadata:
  name: dialkv-first-start
spec:
  restartPolicy: OnFailure
  terminationGracePeriodSeconds: 60
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: kvnode
      image: dialkv
      args:
        - --id=dialkv-0
        - --data=/var/lib/dialkv
        - --new-cluster
        - --admin=:7402
        - --insecure
      env:
        # - {name: KV_CERTS, value: /etc/dialkv/certs}
      ports:
        - {name: admin, containerPort: 7402}
      readinessProbe:
        httpGet: {path: /readyz, port: admin}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/dialkv}
        - {name: certs, mountPath: /etc/dialkv/certs, readOnly: true}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-dialkv-0}
    - name: certs
      secret: {secretName: dialkv-0, optional: true}
