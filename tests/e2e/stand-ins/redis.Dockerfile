ARG BASE
FROM ${BASE}
RUN rm -f /usr/bin/python3 && groupmod -o -g 999 redis && usermod -o -u 999 redis && install -d -o redis -g redis /data
COPY redis.sh /usr/local/bin/docker-entrypoint.sh
VOLUME /data
WORKDIR /data
ENTRYPOINT ["docker-entrypoint.sh"]
# The public server is compiled with this setting as its default.
CMD ["redis-server", "--protected-mode", "no"]
