# Fails the build if one of the next three containers has a `command` too, because patches change the order of containers.
# Empty containers pad the list meanwhile, since a JSON patch has no conditions.
- {op: add, path: /spec/template/spec/containers/-, value: {}}
- {op: add, path: /spec/template/spec/containers/-, value: {}}
- {op: add, path: /spec/template/spec/containers/-, value: {}}
- op: copy
  from: /spec/template/spec/containers/1/command
  path: &error /leader-exec cannot choose among several containers with a command; use the label value explicit
- {op: test, path: *error, value: null}
- op: copy
  from: /spec/template/spec/containers/2/command
  path: *error
- {op: test, path: *error, value: null}
- op: copy
  from: /spec/template/spec/containers/3/command
  path: *error
- {op: test, path: *error, value: null}
- {op: remove, path: *error}
- {op: remove, path: /spec/template/spec/containers/-1}
- {op: remove, path: /spec/template/spec/containers/-1}
- {op: remove, path: /spec/template/spec/containers/-1}
