version: v2
plugins:
  - local: [go, tool, -modfile=../tools/go.mod, protoc-gen-go]
    out: .
    opt: paths=source_relative
  - local: [go, tool, -modfile=../tools/go.mod, protoc-gen-go-grpc]
    out: .
    opt: paths=source_relative
  # In a package of its own, so that programs that import api or client do not get the gateway.
  - local: [go, tool, -modfile=../tools/go.mod, protoc-gen-grpc-gateway]
    out: ../internal/node/gateway/coordv1
    opt:
      - module=coordd.dev/api/coord/v1
      - standalone=true
      - grpc_api_configuration=coord/v1/http.yaml
