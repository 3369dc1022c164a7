# Settings for Zensical. Build the site with `make docs`, which adds the navigation from docs/index.md.
site_name: redrive
site_description: Webhooks, jobs and cleanup sweeps with durable retries, a dead-letter queue and controlled replay
use_directory_urls: false
theme:
  font: false
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - search.highlight
    - toc.follow
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
extra_css:
  - site.css
markdown_extensions:
  - tables
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      # Produces the same anchors as GitHub, so that links also work in the Markdown files.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
validation:
  invalid_links: true
  invalid_link_anchors: true
