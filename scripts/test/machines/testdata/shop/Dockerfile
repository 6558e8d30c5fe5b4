# PostgreSQL and Python come with the base image, which is that of 'orchctl postgres'.
ARG BASE
FROM $BASE
USER root
RUN apt-get -o Acquire::Retries=10 update \
 && apt-get -o Acquire::Retries=10 install -y --no-install-recommends redis-server \
 && rm -rf /var/lib/apt/lists/*
COPY shop.py /usr/bin/shop
RUN chmod 755 /usr/bin/shop
USER 5432:5432
