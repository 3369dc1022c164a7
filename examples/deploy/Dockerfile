# docker build -t shop . && docker run --stop-timeout 30 -e REDRIVE_LEDGER=postgresql://... shop
FROM python:3.13-slim
WORKDIR /srv/shop
# A wheel made with: pip wheel --no-deps --wheel-dir wheels /path/to/redrive
COPY wheels/ /tmp/wheels/
RUN pip install --no-cache-dir "$(ls /tmp/wheels/redrive-*.whl)[postgres,tasks]"
COPY shop.py .
ENV REDRIVE_APP=shop:jobs PYTHONUNBUFFERED=1
USER nobody
HEALTHCHECK --start-period=2m CMD ["python", "-c", "import http.client as h; c = h.HTTPConnection('127.0.0.1', 8790); c.request('GET', '/live'); exit(c.getresponse().status != 200)"]
# Use the exec form, so that SIGTERM reaches the worker instead of a shell.
CMD ["redrive", "worker", "--drain", "20s", "--probe", "127.0.0.1:8790"]
