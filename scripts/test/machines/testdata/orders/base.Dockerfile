# PostgreSQL comes with the base image, which is that of 'orchctl postgres'.
ARG BASE
FROM $BASE
USER root
RUN apt-get -o Acquire::Retries=10 update \
 && apt-get -o Acquire::Retries=10 install -y --no-install-recommends python3-django python3-psycopg2 gunicorn \
 && rm -rf /var/lib/apt/lists/*
USER 5432:5432
