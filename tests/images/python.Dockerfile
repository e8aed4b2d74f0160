# Stands for python:3.14-slim where there is no Docker Hub. build.sh fills the context with python.sh.
FROM debian:12-slim
RUN apt-get update -qq \
 && apt-get install -y -qq --no-install-recommends ca-certificates netbase \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*
COPY usr /usr
# Whom the host trusts, so that pip works where a company's proxy signs for the package index.
COPY ca-certificates.crt /etc/ssl/certs/
ENV PIP_CERT=/etc/ssl/certs/ca-certificates.crt
