# `make docs` builds the manual into target/manual. The site must work without a network, also when it is opened from a folder.
site_name: Labkeeper
docs_dir: ../../docs
site_dir: ../../target/manual
use_directory_urls: false
hooks: [pages.py, navigation.py, offline.py]

# Every warning fails the build.
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: blue grey, accent: blue }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: blue grey, accent: blue }
  features: [content.code.copy, navigation.footer, navigation.indexes, navigation.prune, search.highlight, toc.follow]
extra:
  generator: false
extra_css: [assets/manual.css]

markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 4
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }

plugins:
  # Words end at punctuation other than an underscore. The `lab.` of a call is dropped, because it would match every error code.
  - search:
      separator: '[\s\-,:;!=\[\](){}"`/|?]+|\b[Ll]ab\.|(?<=\w)\.(?!\d)|&[lg]t;'
      # The default would drop common words, but `until`, `on` and `get` are names of calls.
      pipeline: [trimmer]
  - mkdocstrings:
      enable_inventory: false
      handlers:
        python:
          paths: [../../python/src]
          options:
            extensions: [python_api.py]
            allow_inspection: false
            docstring_options: { warn_missing_types: false, warn_unknown_params: false }
            docstring_section_style: list
            filters: ["!^_", "^__getitem__$"]
            inherited_members: true
            members_order: [__all__, source]
            merge_init_into_class: true
            separate_signature: true
            show_bases: false
            show_object_full_path: true
            show_root_toc_entry: false
            show_signature_annotations: true
            show_source: false
            line_length: 80
