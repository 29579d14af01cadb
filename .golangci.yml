# golangci-lint v2; run by `make lint`. The linter itself is in tools/linter/go.mod.
# The rules for imports are in ARCHITECTURE.md, and tools/layers checks them.
version: "2"

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false

formatters:
  enable:
    - gofmt

linters:
  default: none
  enable:
    - errcheck
    - errorlint
    - forbidigo
    - funlen
    - gocritic
    - govet
    - ineffassign
    - misspell
    - nolintlint
    - revive
    - staticcheck
    - unconvert
    - unused

  settings:
    errcheck:
      exclude-functions:
        # Hashing into memory cannot fail.
        - (*github.com/cespare/xxhash/v2.Digest).Write
        - (*github.com/cespare/xxhash/v2.Digest).WriteString
        # Printing for people. What must not be lost goes through a bufio.Writer,
        # which keeps the error for its Flush, and that is checked.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln

    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^os\.Exit$
          msg: only cmd/*/main.go ends the process; return an error
        - pattern: ^log\.Fatal
          msg: only cmd/*/main.go ends the process; return an error
        - pattern: ^(\w+\.)*(most|least|patient|patience|shaking|news|truth)$
          msg: use the field's term, such as maxBytes or timeout

    funlen:
      lines: 70
      statements: -1

    gocritic:
      disable-all: true
      enabled-checks:
        - appendAssign
        - badCond
        - badLock
        - caseOrder
        - dupArg
        - dupBranchBody
        - dupCase
        - dupSubExpr
        - exitAfterDefer
        - initClause
        - nilValReturn
        - offBy1
        - sloppyLen
        - weakCond

    misspell:
      ignore-rules: [statuser] # who is asked for the status

    nolintlint:
      require-explanation: true
      require-specific: true

    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: dot-imports
        - name: error-naming
        - name: error-strings
        - name: exported # a comment on everything exported, and no stutter
        - name: package-comments
        - name: receiver-naming
        - name: redefines-builtin-id
        - name: unreachable-code

  exclusions:
    rules:
      - path: ^(cmd/[^/]+|jepsen/upgrade/(app|service))/main\.go$
        linters: [forbidigo]
      - path: _test\.go$
        linters: [forbidigo, funlen]
      # A test checks the errors it is about, compares exact ones on purpose, and
      # may ask the same thing twice to see the same answer.
      - path: _test\.go$
        linters: [errcheck, errorlint, unconvert]
      - path: _test\.go$
        linters: [staticcheck]
        text: "SA4000"
      - path: _test\.go$
        linters: [gocritic]
        text: "appendAssign"
      # "// ErrBusy: the node is…" is how our constants and variables are explained.
      - linters: [revive]
        text: "comment on exported (const|var) .* should be of the form"
      # Backups accept both kinds of age keys, because many users have keys that are not post-quantum.
      - linters: [staticcheck]
        text: "SA1019: filippo.io/age\\.(ParseRecipients|GenerateX25519Identity) is deprecated"
      # A transport carries every field that raft itself still fills.
      - path: ^transport/raftnet/
        linters: [staticcheck]
        text: "SA1019: .*hashicorp/raft\\..*deprecated"
