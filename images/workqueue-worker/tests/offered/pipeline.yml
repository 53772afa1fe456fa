# Every kind of stage and every key that a pipeline may have.
blobs:
  url: "s3://bucket/prefix"
  endpoint: "http://127.0.0.1:8333"
  force-path-style: true
  timeout: 30s
  storage-class: STANDARD_IA
  tags: {team: web}
  metadata: {cluster: eu-1}
  retention: {mode: governance, period: 90d}
notify: {submission: [echo, done], dead: "https://chat.example.org/hooks/path"}
retention: {done: 24h}
stages:
  kinds: {kind: split, route: {video: "name=*.mp4|*.avi", rest: "name=*"}}
  frames: {needs: [kinds.video], run: [ffmpeg, -i, "{in}", "{out.}.jpg"]}
  large: {kind: filter, needs: [kinds.rest], when: "meta.size!=small"}
  spread: {kind: shard, needs: [large], by: name, n: 4}
  total: {kind: reduce, needs: [frames], fan: 10, run: [sh, -c, 'cat "$0"/* > "$1"', "{in_dir}", "{out}"]}
  parts: {kind: join, needs: [spread.0], on_dead: skip, order: bytes}
  copy:
    needs: [spread.1]
    run: [cp, "{in}", "{out}"]
    retry: {max: 5, crashes: 3, base: 1s, cap: 5m}
    lease: 30s
    timeout: 1m
    grace: 10s
    publish: results
    replace: true
    key: name
    concurrency: 1
    rate: 10
    cpu: 1
    memory: 1GiB
    logs: keep
    env: {LANG: C}
    exit_codes: {3: ok, 10-19: dead, 65: retry}
  texts: {needs: [spread.2], run: [tr, a-z, A-Z], stdin: in, stdout: out, mode: persistent}
  served: {needs: [spread.3], mode: http, url: "http://127.0.0.1:8080/"}
