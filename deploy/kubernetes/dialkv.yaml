# Three nodes. first-start.yaml says how to create the cluster; later changes need only this file.
# docs/kubernetes.md covers certificates, scaling and draining.
#
# A node that lost its volume is rejected under its old name, because it may have forgotten a vote.
# To replace the node of the pod dialkv-1, change its id in the ConfigMap below to a name that was
# never used, such as dialkv-1b. Then:
#
#   kubectl exec dialkv-0 -- kvctl cluster remove dialkv-1 --dead
#
# With KV_CERTS, issue a certificate. It names the id, and the Secret keeps the name of the pod:
#
#   kvctl cert node dialkv-1b --ca ca --out dialkv-1b
#   kubectl delete secret dialkv-1
#   kubectl create secret generic dialkv-1 --from-file dialkv-1b
#
# Then replace the pod and its claim, which remains until the pod is deleted:
#
#   kubectl apply -f dialkv.yaml
#   kubectl delete pvc data-dialkv-1 --wait=false
#   kubectl delete pod dialkv-1
#
# If the new pod stays Pending because its claim is gone, delete the pod again.

apiVersion: v1
kind: ConfigMap
metadata:
  name: dialkv
  labels: {app: dialkv}
data: # A file for each pod. For more than seven, add files here and Secrets to the volume certs.
  dialkv-0.yaml: |
    id: dialkv-0
    join: [dialkv-1.dialkv:7400, dialkv-2.dialkv:7400]
  dialkv-1.yaml: |
    id: dialkv-1
    join: [dialkv-0.dialkv:7400, dialkv-2.dialkv:7400]
  dialkv-2.yaml: |
    id: dialkv-2
    join: [dialkv-0.dialkv:7400, dialkv-1.dialkv:7400]
  dialkv-3.yaml: |
    id: dialkv-3
    join: [dialkv-0.dialkv:7400, dialkv-1.dialkv:7400, dialkv-2.dialkv:7400]
  dialkv-4.yaml: |
    id: dialkv-4
    join: [dialkv-0.dialkv:7400, dialkv-1.dialkv:7400, dialkv-2.dialkv:7400]
  dialkv-5.yaml: |
    id: dialkv-5
    join: [dialkv-0.dialkv:7400, dialkv-1.dialkv:7400, dialkv-2.dialkv:7400]
  dialkv-6.yaml: |
    id: dialkv-6
    join: [dialkv-0.dialkv:7400, dialkv-1.dialkv:7400, dialkv-2.dialkv:7400]
---
apiVersion: v1
kind: Service
metadata:
  name: dialkv
  labels: {app: dialkv}
spec:
  clusterIP: None # a DNS name for each pod
  publishNotReadyAddresses: true # nodes need each other to become ready
  selector: {app: dialkv}
  ports:
    - {name: clients, port: 7400}
    - {name: gossip, port: 7401}
    - {name: gossip-udp, port: 7401, protocol: UDP}
    - {name: admin, port: 7402}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dialkv
  labels: {app: dialkv}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: dialkv}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dialkv
  labels: {app: dialkv}
spec:
  serviceName: dialkv
  replicas: 3 # before you lower it, run kvctl cluster remove
  podManagementPolicy: Parallel # after an outage no node is ready before a majority runs
  selector:
    matchLabels: {app: dialkv}
  template:
    metadata:
      labels: {app: dialkv}
    spec:
      terminationGracePeriodSeconds: 60 # a node transfers its leaderships before it exits
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: dialkv}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: kvnode
          image: dialkv # of deploy/container/Containerfile, in your registry
          args:
            - --config=/etc/dialkv/config/$(POD).yaml
            - --data=/var/lib/dialkv
            - --listen=:7400
            - --gossip=:7401
            - --admin=:7402
            - --advertise=$(POD).dialkv.$(NAMESPACE).svc
            - --expect=3
            - --memory=1Gi # as requested below; a limit should be higher, because it includes cached files
            # Without KV_CERTS, anyone who can reach a pod can use the cluster. With it, --insecure means
            # only that the probes and metrics do not use TLS.
            - --insecure
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: KV_SEEDS, value: "127.0.0.1:7400"} # for kubectl exec … kvctl
            # - {name: KV_CERTS, value: /etc/dialkv/certs}
          ports:
            - {name: clients, containerPort: 7400}
            - {name: gossip, containerPort: 7401}
            - {name: gossip-udp, containerPort: 7401, protocol: UDP}
            - {name: admin, containerPort: 7402}
          startupProbe: # a large data directory takes a while to open
            httpGet: {path: /livez, port: admin}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            timeoutSeconds: 5
          # Rollouts and the disruption budget need /readyz. A load balancer for ap keyspaces should
          # take all pods of the Service above, ready or not, and check /readyz/ap itself.
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 500m, memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/dialkv}
            - {name: config, mountPath: /etc/dialkv/config, readOnly: true}
            # The container sees only its own key. Kubernetes does not update such mounts, and would empty
            # a mounted directory when any of the Secrets changes, so each file has its own mount.
            - {name: certs, mountPath: /etc/dialkv/certs/ca.crt, subPathExpr: $(POD)/ca.crt, readOnly: true}
            - {name: certs, mountPath: /etc/dialkv/certs/tls.crt, subPathExpr: $(POD)/tls.crt, readOnly: true}
            - {name: certs, mountPath: /etc/dialkv/certs/tls.key, subPathExpr: $(POD)/tls.key, readOnly: true}
            - {name: certs, mountPath: /etc/dialkv/certs/gossip.key, subPathExpr: $(POD)/gossip.key, readOnly: true}
            - {name: tmp, mountPath: /tmp} # for kubectl exec -i … kvctl import, or backup restore
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: config
          configMap: {name: dialkv}
        - name: certs
          projected:
            sources:
              - secret:
                  name: dialkv-0
                  optional: true
                  items:
                    - {key: ca.crt, path: dialkv-0/ca.crt}
                    - {key: tls.crt, path: dialkv-0/tls.crt}
                    - {key: tls.key, path: dialkv-0/tls.key}
                    - {key: gossip.key, path: dialkv-0/gossip.key}
              - secret:
                  name: dialkv-1
                  optional: true
                  items:
                    - {key: ca.crt, path: dialkv-1/ca.crt}
                    - {key: tls.crt, path: dialkv-1/tls.crt}
                    - {key: tls.key, path: dialkv-1/tls.key}
                    - {key: gossip.key, path: dialkv-1/gossip.key}
              - secret:
                  name: dialkv-2
                  optional: true
                  items:
                    - {key: ca.crt, path: dialkv-2/ca.crt}
                    - {key: tls.crt, path: dialkv-2/tls.crt}
                    - {key: tls.key, path: dialkv-2/tls.key}
                    - {key: gossip.key, path: dialkv-2/gossip.key}
              - secret:
                  name: dialkv-3
                  optional: true
                  items:
                    - {key: ca.crt, path: dialkv-3/ca.crt}
                    - {key: tls.crt, path: dialkv-3/tls.crt}
                    - {key: tls.key, path: dialkv-3/tls.key}
                    - {key: gossip.key, path: dialkv-3/gossip.key}
              - secret:
                  name: dialkv-4
                  optional: true
                  items:
                    - {key: ca.crt, path: dialkv-4/ca.crt}
                    - {key: tls.crt, path: dialkv-4/tls.crt}
                    - {key: tls.key, path: dialkv-4/tls.key}
                    - {key: gossip.key, path: dialkv-4/gossip.key}
              - secret:
                  name: dialkv-5
                  optional: true
                  items:
                    - {key: ca.crt, path: dialkv-5/ca.crt}
                    - {key: tls.crt, path: dialkv-5/tls.crt}
                    - {key: tls.key, path: dialkv-5/tls.key}
                    - {key: gossip.key, path: dialkv-5/gossip.key}
              - secret:
                  name: dialkv-6
                  optional: true
                  items:
                    - {key: ca.crt, path: dialkv-6/ca.crt}
                    - {key: tls.crt, path: dialkv-6/tls.crt}
                    - {key: tls.key, path: dialkv-6/tls.key}
                    - {key: gossip.key, path: dialkv-6/gossip.key}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
