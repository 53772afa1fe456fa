# Several clients at once search eight shards.

for i in $(seq 0 7); do echo "{\"hits\": [{\"score\": $i}]}" > $i.json; done
httpd -f -p 127.0.0.1:8100 &
leaf=$!
echo 'routes: [{path: /search, shards: 8, leaf: {url: "http://127.0.0.1:8100/{shard}.json"}, merge: {topk: {at: /hits, by: /score, n: 2}}, timeout: 50s}]' > routes.yml
box scatter $(limits bases/scatter-gather/scatter-gather.yaml) scatter-gather --config routes.yml --listen :8080 > scatter.log 2>&1 &
ready 9661
search() { seq 8 | xargs -P 4 -I N sh -c 'wget -qO- http://127.0.0.1:8080/search | tr -d " \n"; echo' | grep -o '7},{"score":6' | wc -l; }
check 'each client gets the two best hits' '^8$' search
check healthcheck 'exit code 0' inside scatter scatter-gather healthcheck
declines_huge_pages scatter
within_limits scatter
check stop 'exit code 0' stop scatter
kill $leaf
