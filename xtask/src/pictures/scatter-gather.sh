# A client searches four shards, one of which is slow.
cat > leaf.py <<END
import http.server, random, time

class Leaf(http.server.SimpleHTTPRequestHandler):
    def do_GET(self) -> None:
        is_slow = self.headers["Host"].startswith("search-2")
        time.sleep(random.uniform(0.05, 0.2) if is_slow else random.uniform(0.005, 0.02))
        super().do_GET()

http.server.ThreadingHTTPServer(("", 8000), Leaf).serve_forever()
END
echo '{"hits": [{"title": "apple pie", "score": 7}]}' > search.json
python3 leaf.py &
cat > routes.yml <<END
routes:
- path: /search
  shards: 4
  leaf: {url: "http://search-{shard}:8000/search.json"}
  merge: {topk: {at: /hits, by: /score, n: 2}}
  timeout: 2s
END
curl -s --retry 10 --retry-connrefused search-0:8000
scatter-gather --config routes.yml &
while sleep 0.1; do
    curl -s "localhost:8080/search?q=[0-9]" > /dev/null || true
done
