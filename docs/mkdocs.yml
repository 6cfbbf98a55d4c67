# The configuration of the site that `make docs` builds. docs/build_site gathers the pages.
site_name: lockfs
docs_dir: !ENV PAGES
use_directory_urls: false
strict: true

theme:
  name: material
  custom_dir: theme
  font: false # The site loads nothing from other servers.

extra:
  generator: false

markdown_extensions:
  - pymdownx.superfences # Code blocks within numbered steps.
  - toc:
      permalink: true

nav:
  - Overview: README.md
  - docs/tutorial.md
  - docs/concepts.md
  - docs/install.md
  - docs/recipes.md
  - docs/operations.md
  - docs/troubleshooting.md
  - FAQ: docs/faq.md
  - docs/how-it-works.md
  - docs/guarantees.md
  - docs/compatibility.md
  - SECURITY.md
  - Manual pages:
      - docs/man/lockfs.1.md
      - docs/man/lockfs.5.md
      - docs/man/lockfs.7.md
      - docs/man/lockfsd.8.md
  - Examples:
      - examples/README.md
      - examples/ansible/README.md
      - examples/monitoring/README.md
  - CHANGELOG.md
