ARG BASE
FROM ${BASE}
# The public image has only BusyBox.
RUN rm -f /usr/bin/python3 /bin/bash && ln -s /bin/busybox /usr/local/bin/wget \
 && install -d -m 775 -o nobody -g nogroup /prometheus
USER nobody
VOLUME /prometheus
WORKDIR /prometheus
ENTRYPOINT ["prometheus"]
CMD ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]
