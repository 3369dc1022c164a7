# Publishes the Python and npm packages, the image and the manual when a release commit is tagged.
# docs/contributing/releasing.md describes the set-up.
name: Publish

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+", "v[0-9]+.[0-9]+.[0-9]+rc[0-9]+"]

permissions:
  contents: read

concurrency:
  group: publish

env:
  CHANNEL: ${{ contains(github.ref_name, 'rc') && 'next' || 'latest' }} # the tag of the npm package and the image

jobs:
  tests:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the release checks read the history
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Check that the tag names the version of both packages
        id: versions
        run: |
          check() {
            if [ "$GITHUB_REF_NAME" != "v$2" ]; then
              echo "::error::the tag is $GITHUB_REF_NAME, but $1 has version $2; tag the release commit"
              exit 1
            fi
          }
          check pyproject.toml "$(python -c 'import tomllib; print(tomllib.load(open("pyproject.toml", "rb"))["project"]["version"])')"
          check packages/node/package.json "$(node -p 'require("./packages/node/package.json").version.replace("-rc.", "rc")')"
      - name: Check that the tag is on main or its release branch, and is the newest release
        id: branch
        run: |
          version=${GITHUB_REF_NAME#v}
          branch=release/${version%.*}
          if [ -z "$(git branch --remotes --contains HEAD --list origin/main "origin/$branch")" ]; then
            echo "::error::the tagged commit is on neither main nor $branch; push its branch first"
            exit 1
          fi
          releases=$(git show origin/main:releases.toml | sed -n 's/^version = "\([0-9.rc]*\)"$/\1/p')
          # A candidate sorts before its release, and does not keep an earlier release from being patched.
          case $version in *rc*) ;; *) releases=$(echo "$releases" | sed /rc/d) ;; esac
          newest=$(printf '%s\n' "$releases" "$version" | sed 's/rc/~rc/' | sort -V | tail -n 1 | tr -d '~')
          if [ "$newest" != "$version" ]; then
            echo "::error::$version would replace $newest as the latest image, npm package and manual; patch $newest instead"
            exit 1
          fi
      - run: make setup
      - run: .venv/bin/python tools/check_wheel.py
      - run: .venv/bin/python tools/build_docs.py
      - run: .venv/bin/python tools/package_description.py "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "$GITHUB_REF_NAME"
      - run: .venv/bin/python -m build
      - run: npm ci && npm pack
        working-directory: packages/node
      - uses: actions/upload-artifact@v6
        with:
          name: npm
          path: packages/node/*.tgz
          if-no-files-found: error
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist
      - uses: actions/upload-pages-artifact@v5
        with:
          path: build/docs/site

  build-image:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the containers become healthy
        run: |
          printf 'POSTGRES_PASSWORD=%s\nJOBS_SECRET=whsec_%s\n' "$(openssl rand -hex 24)" "$(openssl rand -base64 32)" > .env
          trap 'docker compose logs; docker compose down --volumes' EXIT
          docker compose up --build --wait
          docker compose exec -T redrive redrive destination test jobs
          curl --fail --silent --show-error http://127.0.0.1:8787/healthz
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - name: Build the image
        run: |
          docker buildx build --platform linux/amd64,linux/arm64 --output "type=oci,dest=$RUNNER_TEMP/image.tar" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
      - uses: actions/upload-artifact@v6
        with:
          name: image
          path: ${{ runner.temp }}/image.tar
          if-no-files-found: error

  # The jobs that can publish run none of the repository's code.
  pypi:
    needs: [tests, build, build-image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: pypi
    permissions:
      id-token: write # trusted publishing, so that no API token is stored
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  npm:
    needs: [tests, build, build-image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: npm
    permissions:
      id-token: write
    steps:
      - uses: actions/setup-node@v6
        with:
          node-version: 26 # trusted publishing needs npm 11.5.1 or later
      - uses: actions/download-artifact@v7
        with:
          name: npm
      - run: npm publish ./*.tgz --access public --ignore-scripts --tag "$CHANNEL"

  image:
    needs: [tests, build, build-image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: ghcr
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: image
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Push the image
        run: |
          for tag in "${GITHUB_REF_NAME#v}" "$CHANNEL"; do
            skopeo copy --all oci-archive:image.tar "docker://ghcr.io/${GITHUB_REPOSITORY,,}:$tag"
          done

  manual:
    needs: [pypi, npm, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    permissions:
      id-token: write
      pages: write
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
