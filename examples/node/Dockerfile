# compose.yaml builds this from the repository's root, because the example depends on packages/node.
FROM node:26-slim
WORKDIR /srv/packages/node
COPY --chown=node packages/node/ ./
RUN npm ci && npm pack
WORKDIR /srv/examples/node
COPY --chown=node examples/node/ ./
# The guide leaves out receipt.txt at first, to show a failure.
RUN npm ci && echo 'Thank you' > receipt.txt
ENV HOST=0.0.0.0 PORT=3000 NODE_ENV=production NPM_CONFIG_CACHE=/tmp/npm NPM_CONFIG_UPDATE_NOTIFIER=false
# This is the user "node".
USER 1000:1000
HEALTHCHECK --interval=10s --start-period=1m \
    CMD ["node", "-e", "fetch('http://127.0.0.1:3000').then(() => process.exit())"]
CMD ["node", "server.mjs"]
