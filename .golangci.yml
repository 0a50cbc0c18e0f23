version: "2"

run:
  timeout: 10m
  modules-download-mode: readonly

linters:
  default: none
  enable:
    - depguard
    - errcheck
    - errorlint
    - govet
    - ineffassign
    - revive
    - staticcheck
    - unused
  settings:
    depguard: # the arrows of ARCHITECTURE.md; tests/tidy checks indirect dependencies
      rules:
        # Libraries that stay behind one package.
        raft:
          files: ["!$test", "!${config-path}/store/cp/internal/raft*/**"]
          deny:
            - {pkg: github.com/hashicorp/raft, desc: "use package raftgroup"}
        pebble:
          files: ["!$test", "!${config-path}/internal/engine/**"]
          list-mode: lax
          allow: [github.com/cockroachdb/pebble/v2/vfs]
          deny:
            - {pkg: github.com/cockroachdb/pebble, desc: "use package engine"}
        memberlist:
          files: ["!$test", "!${config-path}/membership/**"]
          deny:
            - {pkg: github.com/hashicorp/memberlist, desc: "use package membership"}
        # The in-memory disk separates names with a slash, also on Windows. The exceptions use only the real disk.
        disk-paths:
          files:
            - "${config-path}/{store,internal/engine,internal/server/node,internal/ops/localcluster,internal/testing/dirdamage,jepsen-lite/nemesis}/**"
            - "!$test"
            - "!${config-path}/internal/engine/power.go"
            - "!${config-path}/internal/server/node/{internal/datadir/trim,pagetest/pagetest}.go"
            - "!${config-path}/internal/ops/localcluster/{certs,memorycerts,ownership,process,registry,start}.go"
            - "!${config-path}/jepsen-lite/nemesis/internal/operator/setbacks.go"
          deny:
            - {pkg: path/filepath, desc: "a path may be on the in-memory disk; use PathJoin, PathDir and PathBase of its vfs.FS"}
        # Parts, from the bottom up. Each rule lists the folders that may import the part.
        replicas:
          files: ["!$test", "!${config-path}/{store/ap,store/cp,internal/server/node}/**"]
          deny:
            - {pkg: github.com/dialkv/dialkv/store/ap, desc: "only a node hosts replicas; others use the interfaces of package contract"}
            - {pkg: github.com/dialkv/dialkv/store/cp, desc: "only a node hosts replicas; others use the interfaces of package contract"}
        engine:
          files: ["!$test", "!${config-path}/{store/ap,store/cp,internal/server/node,internal/ops,jepsen-lite/lab,jepsen-lite/nemesis}/**"]
          deny:
            - {pkg: github.com/dialkv/dialkv/internal/engine, desc: "only replicas and the code that starts nodes touch the disk"}
        client:
          files: ["!$test", "!${config-path}/{client,internal/frontend,internal/server/node,internal/ops,internal/teaching,jepsen-lite,cmd,examples,bench}/**"]
          deny:
            - {pkg: github.com/dialkv/dialkv/client, desc: "the client is above the replicas and the protocol"}
        frontend:
          files: ["!$test", "!${config-path}/{internal/frontend,internal/server/node,internal/server/nodeflags,internal/ops/localcluster,internal/teaching,cmd}/**"]
          deny:
            - {pkg: github.com/dialkv/dialkv/internal/frontend, desc: "frontends are above the client"}
        server:
          files: ["!$test", "!${config-path}/{internal/server,internal/ops/localcluster,jepsen-lite/lab,jepsen-lite/bugs,cmd}/**"]
          deny:
            - {pkg: github.com/dialkv/dialkv/internal/server, desc: "only the code that starts nodes may; others use the client"}
        localcluster:
          files: ["!$test", "!${config-path}/{client/clienttest,internal/frontend/webui/webuitest,internal/teaching,jepsen-lite,cmd}/**"]
          deny:
            - {pkg: github.com/dialkv/dialkv/internal/ops/localcluster, desc: "it starts whole clusters"}
        harness:
          files: ["!$test", "!${config-path}/{jepsen-lite,client/clienttest,internal/frontend/webui,internal/teaching,internal/testing/reporttest,cmd/kvctl,tests/site}/**"]
          deny:
            - {pkg: github.com/dialkv/dialkv/jepsen-lite, desc: "the harness tests the store, and is no part of it"}
        teaching:
          files: ["!$test", "!${config-path}/{internal/teaching,internal/frontend/webui/webuitest,jepsen-lite/lab,cmd/kvctl,tests/site}/**"]
          deny:
            - {pkg: github.com/dialkv/dialkv/internal/teaching, desc: "lessons are above the harness"}
        # Parts that may import less than their place allows.
        leaves:
          files: ["${config-path}/{internal/sys,internal/text}/**", "${config-path}/store/*.go", "!$test"]
          deny:
            - {pkg: github.com/dialkv/dialkv/, desc: "this package imports nothing of dialkv"}
        checkers:
          list-mode: lax
          files: ["${config-path}/jepsen-lite/{check,history,jepsen,internal/isolation,internal/linearize}/**", "!$test"]
          allow: [github.com/dialkv/dialkv/jepsen-lite, github.com/dialkv/dialkv/store$, github.com/dialkv/dialkv/internal/testing/mutant, github.com/dialkv/dialkv/internal/text/textfile]
          deny:
            - {pkg: github.com/dialkv/dialkv/, desc: "a checker shares no code with the store that it judges"}
        commands:
          files: ["${config-path}/cmd/kvctl/internal/**", "!$test"]
          deny:
            - {pkg: github.com/dialkv/dialkv/cmd/kvctl/internal/checks, desc: &command "only package main imports a group of commands"}
            - {pkg: github.com/dialkv/dialkv/cmd/kvctl/internal/backups, desc: *command}
            - {pkg: github.com/dialkv/dialkv/cmd/kvctl/internal/data, desc: *command}
            - {pkg: github.com/dialkv/dialkv/cmd/kvctl/internal/faults, desc: *command}
            - {pkg: github.com/dialkv/dialkv/cmd/kvctl/internal/operations, desc: *command}
            - {pkg: github.com/dialkv/dialkv/cmd/kvctl/internal/setup, desc: *command}
            - {pkg: github.com/dialkv/dialkv/cmd/kvctl/internal/tutorial, desc: *command}
        add-ons:
          list-mode: lax
          files: ["${config-path}/{client/clientprom,client/session*,examples}/**", "!$test"]
          allow: [github.com/dialkv/dialkv/internal/protocol$, github.com/dialkv/dialkv/internal/storeerr, github.com/dialkv/dialkv/internal/sys]
          deny:
            - {pkg: github.com/dialkv/dialkv/internal, desc: "use only the API that applications have"}
    errcheck:
      exclude-functions: # nobody to tell
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        # These return the error that they are given.
        - (*github.com/dialkv/dialkv/internal/hint.Hint).On
        - (*github.com/dialkv/dialkv/client/internal/call.Operation).withMajorityHint
    errorlint:
      comparison: false # readers promise a bare io.EOF, and our own sentinels do not leave their package
    revive:
      rules:
        - name: exported
          arguments: [disableStutteringCheck]
        - name: package-comments
    staticcheck:
      checks:
        - all
        - -QF* # suggestions, not faults
        - -S1016 # two types of one shape may mean two things
        - -ST1000 # revive and tests/tidy ask for package comments
        - -ST1020 # how a comment begins is free
        - -ST1021
        - -ST1022
        - -ST1005 # an error may begin with a name
  exclusions:
    generated: strict
    rules:
      # A deferred Close of what was only read, or whose error another call has
      # reported already, has nobody to tell.
      - linters: [errcheck]
        source: "defer .*\\.Close\\(\\)"
      # Methods of an interface, and constants whose names say all, need no sentence
      # each: the interface and the type have one. How a sentence begins is free.
      - linters: [revive]
        text: "exported (const|method) |should be of the form"
      # A test asserts what an error is, not what it wraps.
      - linters: [errorlint]
        path: "_test\\.go$|^internal/testing/storetest/"

formatters:
  enable:
    - gofmt
