# redrive's worker, console and REST API. See "Containers" in docs/operate/deploy.md.
FROM python:3.15-slim AS build
WORKDIR /srv/source
COPY pyproject.toml README.md LICENSE tools/constraints.txt ./
COPY src/ src/
RUN pip install --no-cache-dir --constraint constraints.txt uv \
    && python -m venv --without-pip /opt/redrive \
    && uv pip install --python /opt/redrive --constraint constraints.txt --build-constraint constraints.txt \
        ".[console,postgres]"
# A read-only container cannot cache bytecode.
RUN python -m compileall -q /opt/redrive

FROM python:3.15-slim
COPY --from=build /opt/redrive/ /opt/redrive/
ENV PATH=/opt/redrive/bin:$PATH \
    PYTHONUNBUFFERED=1 \
    REDRIVE_CONSOLE=0.0.0.0:8787 \
    REDRIVE_PROBE=0.0.0.0:8790
WORKDIR /srv/redrive
# This is the user "nobody". Kubernetes needs the number to enforce runAsNonRoot.
USER 65534:65534
EXPOSE 8787
HEALTHCHECK --interval=10s --start-period=2m \
    CMD ["python", "-c", "import http.client as h; c = h.HTTPConnection('127.0.0.1', 8790); c.request('GET', '/live'); exit(c.getresponse().status != 200)"]
CMD ["redrive", "up"]
