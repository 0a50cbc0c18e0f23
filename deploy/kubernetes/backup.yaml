# Saves a backup of the cluster of dialkv.yaml every night, and deletes those that are older than two
# weeks. Give the claim a storage class that does not share disks with the nodes. To try it:
#
#   kubectl create job --from cronjob/dialkv-backup first-backup

apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: dialkv-backup
  labels: {app: dialkv-backup}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 100Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: dialkv-backup
  labels: {app: dialkv-backup}
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels: {app: dialkv-backup} # not dialkv, which the Service and the disruption budget select
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          initContainers: # so that old backups are deleted only after a save has succeeded
            - name: save
              image: dialkv # of deploy/container/Containerfile, in your registry
              command: [kvctl, backup, save, /backups/$(POD).backup]
              env:
                - name: POD
                  valueFrom: {fieldRef: {fieldPath: metadata.name}}
                - {name: KV_SEEDS, value: "dialkv-0.dialkv:7400,dialkv-1.dialkv:7400,dialkv-2.dialkv:7400"}
                # - {name: KV_CERTS, value: /etc/dialkv/certs} # if the nodes have certificates
              resources:
                requests: {cpu: 200m, memory: 128Mi}
              securityContext: &restricted
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: certs, mountPath: /etc/dialkv/certs, readOnly: true}
          containers:
            - name: prune
              image: busybox:1.37 # the image of dialkv has no find
              command: [find, /backups, -maxdepth, "1", -type, f, -name, "*.backup*", -mtime, "+13", -delete]
              securityContext: *restricted
              volumeMounts:
                - {name: backups, mountPath: /backups}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: dialkv-backup}
            # kvctl cert client backup --ca ca --out backup writes the files, and kubectl create secret generic
            # dialkv-backup --from-file backup makes the Secret. If the cluster has users: kvctl user add backup,
            # and kvctl role grant backup '*' read,admin.
            - name: certs
              secret: {secretName: dialkv-backup, optional: true}
