blobs: {url: "s3://bucket/blobs"}
stages:
  shout:
    run: [python3, -c, "import sys; print(sys.stdin.read().upper(), end='')"]
    stdin: in
    stdout: out
  # Each item waits for an entry in the list `gate`, so that the test decides how far the job gets.
  echo:
    needs: [shout]
    run: [sh, -c, "redis-cli -h redis blpop gate 0 && redis-cli -h redis -x echo < {in} > {out}"]
    publish: s3://bucket/results
