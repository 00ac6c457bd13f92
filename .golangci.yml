# Short on purpose: each linter here has found something real in code like ours.
version: "2"
linters:
  default: none
  enable:
    - bodyclose     # an HTTP body that is never closed leaks a connection for the agent's life
    - contextcheck  # a wait that nobody can end
    - errcheck
    - errorlint     # err == ErrX misses a wrapped one
    - forbidigo
    - gochecknoinits
    - govet
    - ineffassign
    - misspell
    - noctx
    - nolintlint
    - sloglint
    - staticcheck
    - unused
    - usetesting
  settings:
    errcheck:
      exclude-functions:
        - fmt.Fprint        # to a person's terminal: nobody is left to tell
        - fmt.Fprintf
        - fmt.Fprintln
        - (io.Closer).Close # of what was only read; writers check (*os.File).Sync first
        - (*os.File).Close
        - (io/fs.File).Close
        - (*os.Root).Close
        - (*debug/elf.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - golang.org/x/sys/unix.Close
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait on the fact, with a timer and a context
        - pattern: ^context\.TODO$
          msg: take the caller's context
        - pattern: ^context\.Background$
          msg: only main and tests make a context
        - pattern: ^os\.(Getenv|LookupEnv|Exit)$
          msg: only commands read the environment and end the process
    nolintlint:
      require-explanation: true
      require-specific: true
      allow-unused: true # a reason may stand although errcheck already lets the call pass
    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1013, -ST1020, -ST1021, -ST1022, -ST1023]
  exclusions:
    rules:
      - path: _test\.go$
        linters: [forbidigo, noctx, contextcheck, errcheck, bodyclose]
      - path: ^(cmd|test|images)/
        linters: [forbidigo]
        text: only (main|commands)
      - path: ^test/ # the rig's processes outlive their driver, and stand-ins whoever asked
        linters: [noctx, contextcheck]
formatters:
  enable:
    - gofmt
    - goimports
  settings:
    goimports:
      local-prefixes: [github.com/mustermetal/muster]
