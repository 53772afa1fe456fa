ARG BASE
FROM ${BASE}
RUN rm -f /usr/bin/python3 && groupmod -g 11211 memcache && usermod -u 11211 memcache
USER memcache
ENTRYPOINT ["sh", "-c", "case $1 in -*) exec memcached \"$@\" ;; *) exec \"$@\" ;; esac", "entrypoint"]
CMD ["memcached"]
