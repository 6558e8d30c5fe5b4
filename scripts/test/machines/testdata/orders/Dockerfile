# RELEASE is a directory whose files replace those of app.
ARG BASE
FROM $BASE
ARG RELEASE=app
COPY start-db /usr/bin/
COPY --chown=5432 app /app
COPY --chown=5432 $RELEASE /app
ENV PYTHONUNBUFFERED=1 DJANGO_SETTINGS_MODULE=settings PYTHONPATH=/app
