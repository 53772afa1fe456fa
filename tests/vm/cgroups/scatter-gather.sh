# Checks scatter-gather: a request to two leaves.

leaves=
for i in 0 1; do
  mkdir $i
  echo "{\"hits\": [{\"score\": $((7 - i))}, {\"score\": $i}]}" > $i/search.json
  httpd -f -p 127.0.0.1:810$i -h $i &
  leaves="$leaves $!"
done
echo 'routes: [{path: /search, shards: 2, leaf: {url: "http://127.0.0.1:810{shard}/search.json"}, merge: {topk: {at: /hits, by: /score, n: 2}}, timeout: 20s}]' > routes.yml
box scatter 256M 100 64 scatter-gather --config routes.yml > scatter.log 2>&1 &
ready 9661
check 'the two best hits' '7.*6' get http://127.0.0.1:8080/search
manage scatter scatter-gather
kill $leaves
