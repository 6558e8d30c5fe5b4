"""What Django's deployment checklist changes in the settings that startproject writes."""

from mysite import settings

globals().update({name: value for name, value in vars(settings).items() if name.isupper()})

DEBUG = False
ALLOWED_HOSTS = ["notes.test"]
SECRET_KEY = "not-a-secret"
INSTALLED_APPS = [*settings.INSTALLED_APPS, "notes"]
ROOT_URLCONF = "notes.urls"

DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "/srv/database/db.sqlite3"}}
STATIC_ROOT = "/srv/static"
MEDIA_ROOT = "/srv/media"
MEDIA_URL = "/media/"

SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
SECURE_SSL_REDIRECT = True
SECURE_REDIRECT_EXEMPT = ["^api/"]  # so that plain HTTP reaches views too
SESSION_COOKIE_SECURE = True
CSRF_COOKIE_SECURE = True

LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "formatters": {"level": {"format": "%(levelname)s %(message)s"}},
    "handlers": {"console": {"class": "logging.StreamHandler", "formatter": "level"}},
    "root": {"handlers": ["console"], "level": "WARNING"},
}
