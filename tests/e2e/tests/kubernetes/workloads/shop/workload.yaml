# The workload of the application. shop.rs fills in the words that begin with a dollar sign.
apiVersion: $API_VERSION
kind: $KIND
metadata:
  name: shop
  labels: {$LABELS}
spec:
  $SETTINGS
  template:
    metadata:
      labels: {app: shop}
    spec:
      restartPolicy: $RESTART_POLICY
      serviceAccountName: shop
      securityContext:
        runAsNonRoot: true
        fsGroup: 2000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: shop
          image: cluster.local/tools:1
          command: [/shop/serve]
          env:
            - name: POD_UID
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
          ports:
            - {name: http, containerPort: 8000}
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 1
            timeoutSeconds: 30
          securityContext:
            runAsUser: 1000
            runAsGroup: 3000
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: program, mountPath: /shop}
            - {name: logs, mountPath: /var/log/shop}
            - {name: archive, mountPath: /archive}
      volumes:
        - name: program
          configMap:
            name: shop
            defaultMode: 0755
            items:
              - {key: shop.sh, path: serve}
              - {key: shop.sh, path: cgi-bin/close}
              - {key: shop.sh, path: cgi-bin/leader}
              - {key: shop.sh, path: cgi-bin/metrics}
              - {key: shop.sh, path: cgi-bin/name}
              - {key: shop.sh, path: cgi-bin/order}
        - name: logs
          emptyDir: {}
        - name: archive
          persistentVolumeClaim: {claimName: archive}
