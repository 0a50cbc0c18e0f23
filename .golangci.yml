version: "2"

run:
  timeout: 10m
  modules-download-mode: readonly

linters:
  default: none
  enable:
    - errcheck
    - errorlint
    - govet
    - ineffassign
    - revive
    - staticcheck
    - unused
  settings:
    errcheck:
      exclude-functions: # nobody to tell
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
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
        - -ST1000 # revive and internal/testing/tidy ask for package comments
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
        path: "_test\\.go$|^store/storetest/"

formatters:
  enable:
    - gofmt
