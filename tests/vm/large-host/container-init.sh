# A server runs under container-init, with a readiness check.

echo hello > index.html
box init $(limits components/container-init/sidecar.yaml) container-init --ready http://127.0.0.1:8000/ -- \
  httpd -f -p 127.0.0.1:8000 > init.log 2>&1 &
ready 9671
check 'the server responds' hello get http://127.0.0.1:8000/
check healthcheck 'exit code 0' inside init container-init healthcheck
within_limits init
check stop 'exit code 143' stop init
