# The web server. Its label adds log-sidecar, which stops after nginx and so also saves the last line.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  labels:
    app: web
    container-patterns/log-sidecar: enabled
spec:
  replicas: 2
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # The group with write access to the volumes. Both containers belong to it.
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: web
          image: nginx:1.27
          command: ["sh", "/etc/web/run.sh"]
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe:
            httpGet: {path: /, port: http}
          livenessProbe:
            httpGet: {path: /, port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 32Mi}
            limits: {memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: logs, mountPath: /logs}
            - {name: tmp, mountPath: /tmp}
            - {name: web, mountPath: /etc/web, readOnly: true}
      volumes:
        # Lines wait here while the store is down. Kubernetes evicts the pod when they exceed the limit.
        - name: logs
          emptyDir: {sizeLimit: 1Gi}
        - name: tmp
          emptyDir: {}
        - name: web
          configMap: {name: web}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: web
data:
  run.sh: |
    # Runs nginx, and rotates each log that has reached 256 KiB: the file is renamed, and nginx is
    # signalled to reopen its log. log-sidecar deletes only rotated files.
    : > /tmp/ipv6.conf
    # nginx would not start with this address on a kernel without IPv6.
    if [ -e /proc/net/if_inet6 ]; then echo 'listen [::]:8080;' > /tmp/ipv6.conf; fi
    nginx -e /tmp/start.log -c /etc/web/nginx.conf -g 'daemon off;' &
    server=$!
    trap 'kill -QUIT "$server"; wait "$server"; exit 0' TERM INT QUIT
    while kill -0 "$server"; do
        for log in $(find /logs -name '*.log' -size +256k); do
            mv "$log" "$log.$(date +%s)"
            kill -USR1 "$server"
        done
        sleep 1 &
        wait $!
    done
  nginx.conf: |
    worker_processes 1;
    error_log /logs/error.log warn;
    pid /tmp/nginx.pid;
    events {
        worker_connections 256;
    }
    http {
        access_log /logs/access.log;
        client_body_temp_path /tmp/body;
        proxy_temp_path /tmp/proxy;
        fastcgi_temp_path /tmp/fastcgi;
        uwsgi_temp_path /tmp/uwsgi;
        scgi_temp_path /tmp/scgi;
        server {
            listen 8080;
            include /tmp/ipv6.conf;
            location / {
                return 200 "The access log has a line for this request.\n";
            }
        }
    }
