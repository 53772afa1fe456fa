# A web server with health checks is killed once, and container-init restarts it.
cat > shop.py <<END
import http.server, os, pathlib
pathlib.Path("pid").write_text(str(os.getpid()))
http.server.HTTPServer(("", 8000), http.server.SimpleHTTPRequestHandler).serve_forever()
END
touch health
container-init --restart on-failure --live tcp://localhost:8000 --ready http://localhost:8000/health -- python3 shop.py &
sleep 8
kill -KILL "$(cat pid)"
wait
