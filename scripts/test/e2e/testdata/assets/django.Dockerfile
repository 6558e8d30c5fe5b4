ARG BASE
FROM $BASE
ARG VERSION
COPY . /site
WORKDIR /site
ENV DJANGO_SETTINGS_MODULE=settings
RUN sed -i "s/VERSION/$VERSION/" index.html src/* && python3 -m django collectstatic --no-input
CMD ["gunicorn", "--bind", ":8000", "django.core.wsgi:get_wsgi_application()"]
