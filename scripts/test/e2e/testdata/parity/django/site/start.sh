# shellcheck shell=sh
set -e
if [ ! -e /srv/database/db.sqlite3 ]; then
  python3 manage.py migrate
  python3 manage.py createsuperuser --noinput --username admin --email admin@example.com
fi
python3 manage.py collectstatic --noinput --ignore vendor # in Debian, these are links to other packages
exec gunicorn --bind 0.0.0.0:8000 --timeout 120 mysite.wsgi
