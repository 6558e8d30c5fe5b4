ARG BASE
FROM $BASE
WORKDIR /app
COPY . .
RUN django-admin startproject mysite . && python3 manage.py makemigrations --settings production notes
ENV DJANGO_SETTINGS_MODULE=production
CMD ["sh", "start.sh"]
