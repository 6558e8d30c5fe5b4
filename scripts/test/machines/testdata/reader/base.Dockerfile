# PostgreSQL comes with the base image, which is that of 'orchctl postgres'.
ARG BASE
FROM $BASE
USER root
RUN apt-get -o Acquire::Retries=10 update \
 && DEBIAN_FRONTEND=noninteractive apt-get -o Acquire::Retries=10 install -y --no-install-recommends miniflux nginx-light \
 && rm -rf /var/lib/apt/lists/*
USER 5432:5432
