version: v2
plugins:
  - local: ../bin/tools/protoc-gen-go
    out: .
    opt: paths=source_relative
  - local: ../bin/tools/protoc-gen-go-grpc
    out: .
    opt: paths=source_relative
  # A codec without reflection for the frames that AttachMany carries.
  - local: ../bin/tools/protoc-gen-go-vtproto
    out: .
    opt: [paths=source_relative, features=marshal+unmarshal+size]
    types: [coord.v1.AttachRequest, coord.v1.AttachResponse]
