version: v2
# Files that are no longer generated must not stay.
clean: true
inputs:
  - directory: ../../proto/proto
    paths:
      - ../../proto/proto/espalier/v1/common.proto
      - ../../proto/proto/espalier/v1/measurement.proto
      - ../../proto/proto/espalier/v1/peer.proto
      - ../../proto/proto/espalier/v1/signer.proto
      - ../../proto/proto/espalier/wire
plugins:
  - local: [node, protoc-gen-messages.mjs]
    out: src/gen
    opt: target=ts,import_extension=js
  # The tests compare with the messages of @bufbuild/protobuf.
  - local: protoc-gen-es
    out: test/gen
    opt: target=ts,import_extension=js
