version: "2"
run:
  timeout: 15m
linters:
  default: none
  enable:
    - bodyclose
    - depguard
    - errcheck
    - errorlint
    - exhaustive
    - forbidigo
    - gocritic
    - govet
    - ineffassign
    - lll
    - misspell
    - nilerr
    - revive
    - staticcheck
    - unconvert
    - unparam
    - unused
    - wastedassign
  settings:
    errcheck:
      # A line that cannot be written to a terminal or to a client that left is nobody's error.
      exclude-functions: [fmt.Fprint, fmt.Fprintf, fmt.Fprintln]
    exhaustive:
      default-signifies-exhaustive: true
    depguard:
      # The arrows of docs/design.md; pkg/imports_test.go holds the rest.
      rules:
        ipvs:
          files: ["**/pkg/**", "!**/pkg/datapath/ipvs/**"]
          deny:
            - {pkg: github.com/moby/ipvs, desc: only pkg/datapath/ipvs talks to IPVS}
        nft:
          files: ["**/pkg/**", "!**/pkg/datapath/nftables/**", "!**/pkg/datapath/firewall/**", "!**/pkg/datapath/internal/**"]
          deny:
            - {pkg: github.com/google/nftables, desc: only the packages nftables and firewall talk to nftables}
    forbidigo:
      forbid:
        - pattern: ^(klog\.(Info|Error|Warning|Fatal|Exit).*)$
          msg: use the logger of the context
        - pattern: ^os\.Exit$
          msg: return an error; main ends the process
    lll:
      line-length: 160
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: error-strings
        - name: unused-parameter
        - name: context-as-argument
  exclusions:
    generated: lax
    paths: [pkg/generated]
    rules:
      - path: _test\.go
        linters: [errcheck, unparam]
      - path: main\.go
        linters: [forbidigo]
      # Users still request addresses with this deprecated field, and the manual supports it.
      - text: 'SA1019: .*ServiceSpec\).LoadBalancerIP'
        linters: [staticcheck]
      # A marker of controller-gen cannot be split.
      - source: '^\s*// \+kubebuilder:'
        linters: [lll]
formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/fairlead/fairlead]
