# A patch for each labelled workload. kustomize ignores the kind and the name below.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        - name: leader-elector
          env:
            # Kubernetes expands only variables that are defined earlier in the list.
            - name: LEADER_ELECTOR_ELECTION
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: LEADER_ELECTOR_GROUP, value: $(POD_NAMESPACE)/$(LEADER_ELECTOR_ELECTION)}
            - {name: LEADER_ELECTOR_BACKEND, value: raft}
            - {name: LEADER_ELECTOR_FOLLOW_PODS, value: "true"}
            - {name: LEADER_ELECTOR_PEER_SECRET_FILE, value: /etc/leader-elector/peer-secret}
          ports:
            - {name: elector-peers, containerPort: 4041}
          volumeMounts:
            - {name: leader-elector-state, mountPath: /var/lib/leader-elector}
      volumes:
        # In a StatefulSet, an entry of volumeClaimTemplates with this name takes the place of the directory.
        - name: leader-elector-state
          emptyDir: {}
