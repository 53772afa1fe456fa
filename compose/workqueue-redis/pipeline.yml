# yaml-language-server: $schema=../../schemas/workqueue-worker.schema.json
# The stages of the queue. The placeholders in braces are explained in docs/workqueue-worker/reference.md.
pipeline: words
# Files above 32 KiB are stored here instead of in Redis. All queue processes need access to this directory.
blobs: {url: "file:///data/blobs"}
stages:
  # Splits a text into three parts.
  split:
    run: [split, --number=l/3, "{in}", "{out_dir}/"]
    lease: 5s
  # Counts the words of a part.
  count:
    needs: [split]
    run: [python3, /app/words.py, count, "{in}", "{out}"]
    lease: 5s
    timeout: 1m
    retry: {max: 3, crashes: 5, base: 100ms}
  # Adds up the counts of a text, when all its parts are counted.
  text:
    kind: join
    needs: [count]
    run: [python3, /app/words.py, add, "{in_dir}", "{out}"]
    lease: 5s
  # Adds up the counts of all texts that were submitted together, and writes /data/results/total.
  # The total of the next submission replaces it.
  total:
    kind: reduce
    needs: [text]
    run: [python3, /app/words.py, add, "{in_dir}", "{out}"]
    publish: /data/results
    replace: true
    lease: 5s
