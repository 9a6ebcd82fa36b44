"""The settings of Django."""
SECRET_KEY = "for tests"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "views"
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
DEBUG_PROPAGATE_EXCEPTIONS = True  # gunicorn logs them
USE_I18N = False
