ARG BASE
FROM ${BASE}
RUN rm -f /usr/bin/python3 && groupadd -o -g 101 nginx && useradd -r -o -u 101 -g nginx nginx \
 && cd /var/log/nginx && ln -sf /dev/stdout access.log && ln -sf /dev/stderr error.log
STOPSIGNAL SIGQUIT
# The public entry point also expands templates, which no recipe has.
ENTRYPOINT ["env"]
CMD ["nginx", "-g", "daemon off;"]
