# A pipeline is busy with 400 files, three of which are corrupt. The picture shows the queue's web UI.
mkdir orders
for number in $(seq 400); do
    echo "$number" | gzip > "orders/$number.gz"
done
truncate --size 12 orders/1[0-2]1.gz
cat > pipeline.yml <<END
pipeline: orders
stages:
  unpack: {run: [sh, -c, "sleep 0.2; gunzip < {in} > {out}"], retry: {max: 1}}
  sort: {needs: [unpack], run: [sh, -c, "sleep 0.2; sort {in} > {out}"], publish: "$PWD/results"}
END
workqueue-worker run --config pipeline.yml --listen "$PAGE" --admin-addr 127.0.0.1:9652 &
curl -s --retry 10 --retry-connrefused "$PAGE"
workqueue-worker submit --url "http://$PAGE" --run monday orders
wait
