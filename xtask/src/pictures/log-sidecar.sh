# An application writes a log, which is saved to a directory.
cat > log-sidecar.yml <<END
logs: [{stream: web, path: "$PWD/*.log*"}]
store: {url: "file://$PWD/store"}
cut: {age: 5s}
END
log-sidecar --config log-sidecar.yml &
while sleep 0.2; do
    seq -f 'GET /orders/%g 200' $((RANDOM % 500)) >> web.log
done
