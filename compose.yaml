# PostgreSQL, redrive and the Node.js example. "Containers" in docs/operate/deploy.md has the commands.
name: redrive

x-database: &database postgresql://shop@postgres:5432/shop
x-password: &password ${POSTGRES_PASSWORD:?create .env as shown under Containers in docs/operate/deploy.md}
x-secret: &secret ${JOBS_SECRET:?create .env as shown under Containers in docs/operate/deploy.md}

x-defaults: &defaults
  init: true
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  postgres:
    <<: *defaults
    image: postgres:17
    user: postgres
    environment:
      POSTGRES_USER: shop
      POSTGRES_DB: shop
      POSTGRES_PASSWORD: *password
    shm_size: 256mb
    tmpfs: [/tmp, /var/run/postgresql]
    volumes:
      - postgres:/var/lib/postgresql/data
    healthcheck:
      # Use TCP, because the temporary server of the first start also answers on the Unix socket.
      test: [CMD, pg_isready, --host=127.0.0.1, --port=5432, --username=shop]
      interval: 5s
      start_period: 1m

  shop:
    <<: *defaults
    build:
      context: .
      dockerfile: examples/node/Dockerfile
    environment:
      DATABASE_URL: *database
      PGPASSWORD: *password
      JOBS_SECRET: *secret
    depends_on:
      postgres: {condition: service_healthy}

  redrive:
    <<: *defaults
    build:
      context: .
      dockerfile: Dockerfile
    # init creates or upgrades the ledger, and is idempotent. exec lets SIGTERM reach the worker.
    command: [sh, -c, redrive init --quiet && exec redrive up]
    # The drain grows with the longest job timeout, up to an hour. The worker exits as soon as its attempts end.
    stop_grace_period: 3630s
    environment:
      REDRIVE_LEDGER: *database
      PGPASSWORD: *password
      REDRIVE_PUBLIC_URL: http://127.0.0.1:8787
      JOBS_URL: http://shop:3000/jobs
      JOBS_SECRET: *secret
    ports:
      - "127.0.0.1:8787:8787"
    volumes:
      - ./examples/node/redrive.toml:/srv/redrive/redrive.toml:ro,z
    depends_on:
      postgres: {condition: service_healthy}
      shop: {condition: service_started} # so that it stops only after redrive has drained

volumes:
  postgres:
