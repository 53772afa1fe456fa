- op: copy
  from: /spec/template/spec/terminationGracePeriodSeconds
  path: /metadata/annotations/container-patterns~1job-grace
