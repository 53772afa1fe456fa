ARG BASE
FROM ${BASE}
# The public image has only BusyBox. Its filer keeps a database in a directory that belongs to root.
RUN rm -f /usr/bin/python3 /bin/bash && ln -s /bin/busybox /usr/local/bin/wget \
 && mkdir -p /etc/seaweedfs /data/filerldb2 \
 && echo 'leveldb2 = {enabled = true, dir = "/data/filerldb2"}' > /etc/seaweedfs/filer.toml
VOLUME /data
WORKDIR /data
# The public entry point also adds flags, so every recipe replaces it.
ENTRYPOINT ["weed"]
