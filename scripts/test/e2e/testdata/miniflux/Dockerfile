# The base image is that of 'orchctl postgres'. Debian 13 has Miniflux 2.2.6, and the test compiles a later release.
ARG BASE
FROM $BASE AS old
USER root
RUN apt-get -o Acquire::Retries=10 update \
 && DEBIAN_FRONTEND=noninteractive apt-get -o Acquire::Retries=10 install -y --no-install-recommends miniflux \
 && rm -rf /var/lib/apt/lists/*
USER 5432:5432

FROM old AS new
COPY miniflux.app /usr/bin/miniflux
