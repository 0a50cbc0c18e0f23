version: v2
plugins:
  - local: [go, -C, tools, run, ./protogen]
    out: .
    opt: module=github.com/dialkv/dialkv
  - local: [go, tool, -modfile=tools/go.mod, protoc-gen-go-grpc]
    out: .
    opt: module=github.com/dialkv/dialkv
