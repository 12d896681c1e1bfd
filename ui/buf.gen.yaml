# Generates the web UI's types from ../proto. It runs locally, without remote plugins or network access.
version: v2
clean: true
inputs:
  - directory: ../proto
    # The client API. The other files define messages between nodes and formats on disk.
    paths:
      - ../proto/labkeeper/v1/access.proto
      - ../proto/labkeeper/v1/alarm.proto
      - ../proto/labkeeper/v1/audit.proto
      - ../proto/labkeeper/v1/cluster.proto
      - ../proto/labkeeper/v1/command.proto
      - ../proto/labkeeper/v1/control.proto
      - ../proto/labkeeper/v1/document.proto
      - ../proto/labkeeper/v1/driver.proto
      - ../proto/labkeeper/v1/error.proto
      - ../proto/labkeeper/v1/history.proto
      - ../proto/labkeeper/v1/interlock.proto
      - ../proto/labkeeper/v1/live.proto
      - ../proto/labkeeper/v1/logbook.proto
      - ../proto/labkeeper/v1/oidc.proto
      - ../proto/labkeeper/v1/outage.proto
      - ../proto/labkeeper/v1/site_edit.proto
      - ../proto/labkeeper/v1/preset.proto
      - ../proto/labkeeper/v1/run.proto
      - ../proto/labkeeper/v1/run_data.proto
      - ../proto/labkeeper/v1/run_record.proto
      - ../proto/labkeeper/v1/screen.proto
      - ../proto/labkeeper/v1/site.proto
      - ../proto/labkeeper/v1/tag.proto
      - ../proto/labkeeper/v1/tree.proto
      - ../proto/labkeeper/v1/value.proto
plugins:
  # JavaScript with type declarations, so that the mock server (plain Node) imports the same files as the UI.
  - local: protoc-gen-es
    out: src/gen
    opt:
      - target=js+dts
      - import_extension=js
