# `make docs` builds the site. The pages stay flat in docs/, because released alerts and error messages link to them;
# `nav` groups them. docs/site/hooks.py adds the API reference and the pages that live outside docs/.

site_name: Quorate
site_description: Raft for Python, with a deterministic simulator
site_dir: build/site
use_directory_urls: false # so that the site also opens from disk
hooks: [docs/site/hooks.py]
extra_css: [style.css]
exclude_docs: /site/
not_in_nav: |
  /adr/0*.md
  /overview.md

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  logo: icon.svg
  favicon: icon.svg
  font: false # no requests to third parties
  features:
    - content.code.copy
    - navigation.footer
    - navigation.indexes
    - navigation.tabs
    - navigation.top
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: custom
      accent: custom
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: custom
      accent: custom
      toggle: {icon: material/weather-sunny, name: Switch to light mode}

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # the same anchors as on GitHub

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [build/installed] # see the Makefile
          options:
            docstring_options: {warnings: false} # the core imports nothing, so some of its arguments have no type
            docstring_section_style: list
            filters: ["!^_", "!^(check_thread|in_background|run_here)$"] # plumbing for the recipes
            heading_level: 3
            inherited_members: true
            members_order: alphabetical
            merge_init_into_class: true
            separate_signature: true
            show_bases: false
            show_root_full_path: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
            show_symbol_type_heading: true

nav:
  - Home: index.md
  - Tutorial: tutorial.md
  - How it works: how-it-works.md
  - Guides:
      - Your state:
          - typed-commands.md
          - upgrade-machine.md
      - Your service:
          - member.md
          - web.md
          - local-reads.md
          - workers.md
          - guests.md
          - django.md
      - Background work:
          - jobs.md
          - leader-work.md
      - The key-value store:
          - get-started.md
          - clients.md
          - recipes.md
          - rate-limits.md
      - simulate.md
      - gateway.md
      - command-line.md
      - boards.md
      - examples.md
  - Operations:
      - Deploy:
          - deploy.md
          - daemon.md
          - containers.md
          - kubernetes.md
          - kubernetes-apps.md
          - aws.md
          - boards-operation.md
      - security.md
      - scaling.md
      - operate.md
      - runbook.md
      - tracing.md
      - bucket.md
      - backup.md
      - upgrading.md
  - Reference:
      - guarantees.md
      - machine-reference.md
      - member-reference.md
      - jobs-reference.md
      - django-reference.md
      - clients-reference.md
      - gateway-reference.md
      - platforms.md
      - settings.md
      - metrics.md
      - commands.md
      - Python API:
          - api/index.md
          - api/member.md
          - api/clients.md
          - api/embedded.md
          - api/recipes.md
          - api/machines.md
          - api/testing.md
          - api/events.md
          - api/exceptions.md
          - api/other.md
      - benchmark.md
      - Comparison: comparison.md
      - Security policy: security-policy.md
      - changelog.md
  - For contributors:
      - architecture.md
      - contract.md
      - adr/README.md
      - trace.md
      - maelstrom.md
      - Running the benchmarks: bench.md
      - contributing.md
