import os

from redrive import AddressPolicy

SECRET_KEY = "test"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "store.urls"
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "redrive.contrib.django", "store"]
MIDDLEWARE = ["store.urls.as_superuser"]
DATABASES = {
    "default": {
        "ENGINE": "store.backend",
        "NAME": "store",
        "USER": "store",
        "HOST": "127.0.0.1",
        "PORT": os.environ["STORE_DATABASE_PORT"],
    }
}
LOGGING = {"version": 1, "handlers": {"stderr": {"class": "logging.StreamHandler"}}}
LOGGING |= {"disable_existing_loggers": False, "loggers": {"django.request": {"handlers": ["stderr"]}}}
_ports = [int(os.environ["STORE_RECEIVER_PORT"])]
_local = AddressPolicy.build(allowed_private=["127.0.0.0/8"], allowed_ports=_ports, allow_http=True)
REDRIVE = {"OPTIONS": {"name": os.environ["STORE_QUEUE"], "address_policy": _local}}  # tests share the broker
