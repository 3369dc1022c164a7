# Adds Python tasks to redrive's image. In shop.py, define jobs = Redrive(os.environ["REDRIVE_LEDGER"]), and run:
#   docker build -t redrive:local /path/to/redrive
#   docker build -t shop .
#   docker run --init --stop-timeout 30 -e REDRIVE_LEDGER=postgresql://... shop
FROM redrive:local
# To add packages, run this as root: pip --python /opt/redrive install NAME
COPY shop.py /srv/redrive/
ENV REDRIVE_APP=shop:jobs
# Use the exec form, so that SIGTERM reaches the worker instead of a shell.
CMD ["redrive", "worker", "--drain", "20s"]
