SECRET_KEY = "test"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "urls"
INSTALLED_APPS = ["django.contrib.staticfiles"]
MIDDLEWARE = ["whitenoise.middleware.WhiteNoiseMiddleware"]
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "DIRS": ["/site"]}]

STATIC_URL = "/static/"
STATIC_ROOT = "/site/static"
STATICFILES_DIRS = ["/site/src"]
STATICFILES_STORAGE = "whitenoise.storage.CompressedManifestStaticFilesStorage"
