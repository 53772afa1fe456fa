# The stages of the queue.
apiVersion: v1
kind: ConfigMap
metadata:
  name: pipeline
data:
  pipeline.yml: |
    pipeline: words
    stages:
      split: {run: [split, --number=l/3, "{in}", "{out_dir}/"]}
      count: {needs: [split], run: [python3, /app/words.py, count, "{in}", "{out}"], timeout: 1m}
      text: {kind: join, needs: [count], run: [python3, /app/words.py, add, "{in_dir}", "{out}"]}
      total: {kind: reduce, needs: [text], run: [python3, /app/words.py, add, "{in_dir}", "{out}"]}
