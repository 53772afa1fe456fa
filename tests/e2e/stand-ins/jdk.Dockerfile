ARG BASE
FROM ${BASE}
# The public entry point only imports certificates on request.
RUN rm -f /usr/bin/python3
ENV LANG=C.UTF-8
ENTRYPOINT ["env"]
CMD ["jshell"]
