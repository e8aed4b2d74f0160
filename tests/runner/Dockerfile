# Stands for golang:1.27-bookworm where there is no Docker Hub. It has the same packages, and run.sh mounts Go and micromamba.
FROM debian:12-slim
RUN apt-get update -qq \
 && apt-get install -y -qq --no-install-recommends '?priority(required)' \
      ca-certificates curl g++ gcc git gnupg libc6-dev make mercurial netbase openssh-client pkg-config procps sq subversion wget \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*
ENV GOTOOLCHAIN=local GOPATH=/go PATH=/go/bin:/opt/go/bin:/opt/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
# Whom the host trusts, so that downloads work where a company's proxy signs for the package indexes.
COPY ca-certificates.crt /etc/ssl/certs/
ENV PIP_CERT=/etc/ssl/certs/ca-certificates.crt
