# golangci-lint v2; run by `make lint`. The linter itself is in tools/linter/go.mod.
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
    - depguard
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
    # The arrows between our folders, and which folder may use which library.
    # A rule named after a folder lists what the folder may import of ours (and
    # itself, for its external tests); a `$` ends the path.
    depguard:
      rules:
        cmd:
          list-mode: lax
          files: ["${config-path}/cmd/**", "!${config-path}/cmd/jepsen/**"]
          allow:
            - github.com/manykv/manykv/cmd/
            - github.com/manykv/manykv/cmd/internal/address$
            - github.com/manykv/manykv/cmd/internal/backup
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/cluster$
            - github.com/manykv/manykv/internal/config$
            - github.com/manykv/manykv/internal/durable$
            - github.com/manykv/manykv/cmd/internal/exitcode$
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/gateway
            - github.com/manykv/manykv/internal/kube
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/internal/benchload$
            - github.com/manykv/manykv/cmd/internal/local$
            - github.com/manykv/manykv/internal/records$
            - github.com/manykv/manykv/cmd/internal/podcerts$
            - github.com/manykv/manykv/cmd/internal/recovery$
            - github.com/manykv/manykv/cmd/internal/server$
            - github.com/manykv/manykv/cmd/internal/status$
            - github.com/manykv/manykv/cmd/internal/terminal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/jepsen/sim/dns$
            - github.com/manykv/manykv/cmd/internal/transfer
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/wasi
            - github.com/manykv/manykv/transport/certtest$
            - github.com/manykv/manykv/internal/freeport$
            - github.com/manykv/manykv/internal/testtime$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cmd → client, cluster, config, durable, gateway, kube, kv, benchload, local, records, recovery, sharding, transfer, transport/pki, wasi
        cmd-jepsen:
          list-mode: lax
          files: ["${config-path}/cmd/jepsen/**"]
          allow:
            - github.com/manykv/manykv/cmd/jepsen
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/jepsen
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/internal/benchload$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cmd/jepsen → jepsen, client, kv, benchload, seededbug
        config:
          list-mode: lax
          files: ["${config-path}/internal/config/**"]
          allow:
            - github.com/manykv/manykv/internal/config$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: config → nothing of ours
        address:
          list-mode: lax
          files: ["${config-path}/cmd/internal/address/**"]
          allow:
            - github.com/manykv/manykv/cmd/internal/address$
            - github.com/manykv/manykv/cluster$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cmd/internal/address → cluster
        exitcode:
          list-mode: lax
          files: ["${config-path}/cmd/internal/exitcode/**"]
          allow:
            - github.com/manykv/manykv/cmd/internal/exitcode$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cmd/internal/exitcode → nothing of ours
        terminal:
          list-mode: lax
          files: ["${config-path}/cmd/internal/terminal/**"]
          allow:
            - github.com/manykv/manykv/cmd/internal/terminal$
            - github.com/manykv/manykv/cmd/internal/exitcode$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cmd/internal/terminal → exitcode
        status:
          list-mode: lax
          files: ["${config-path}/cmd/internal/status/**"]
          allow:
            - github.com/manykv/manykv/cmd/internal/status$
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/gateway/console$
            - github.com/manykv/manykv/cmd/internal/terminal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cmd/internal/status → client, coordinator, gateway/console, terminal, internal/wait, kv, sharding
        server:
          list-mode: lax
          files: ["${config-path}/cmd/internal/server/**"]
          allow:
            - github.com/manykv/manykv/cmd/internal/server$
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/cluster$
            - github.com/manykv/manykv/gateway
            - github.com/manykv/manykv/cmd/internal/address$
            - github.com/manykv/manykv/internal/config$
            - github.com/manykv/manykv/cmd/internal/exitcode$
            - github.com/manykv/manykv/internal/kube
            - github.com/manykv/manykv/internal/memory$
            - github.com/manykv/manykv/cmd/internal/status$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/transport/certtest$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cmd/internal/server → client, cluster, gateway, address, config, exitcode, kube, memory, status, kv
        local:
          list-mode: lax
          files: ["${config-path}/cmd/internal/local/**"]
          allow:
            - github.com/manykv/manykv/cmd/internal/local$
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/cmd/internal/address$
            - github.com/manykv/manykv/cmd/internal/exitcode$
            - github.com/manykv/manykv/internal/filelock$
            - github.com/manykv/manykv/cmd/internal/server$
            - github.com/manykv/manykv/cmd/internal/status$
            - github.com/manykv/manykv/cmd/internal/terminal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/internal/freeport$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cmd/internal/local → client, address, exitcode, filelock, server, status, terminal, wait, sharding, transport/pki
        podcerts:
          list-mode: lax
          files: ["${config-path}/cmd/internal/podcerts/**"]
          allow:
            - github.com/manykv/manykv/cmd/internal/podcerts$
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/internal/kube
            - github.com/manykv/manykv/transport/pki$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cmd/internal/podcerts → client, kube, transport/pki
        gateway:
          list-mode: lax
          files: ["${config-path}/gateway/**", "!$test"]
          allow:
            - github.com/manykv/manykv/gateway
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/internal/memory$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/internal/records$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/internal/freeport$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: gateway → coordinator, kv, memory, records, seededbug, sharding, signal, wait
        gateway-tests:
          list-mode: lax
          files: ["${config-path}/gateway/**/*_test.go"]
          allow:
            - github.com/manykv/manykv/gateway
            - github.com/manykv/manykv/cluster$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/internal/memory$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/internal/freeport$
            - github.com/manykv/manykv/internal/testtime$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: tests of gateway → cluster, coordinator, kv, memory, sharding, transport/pki
        jepsen:
          list-mode: lax
          files: ["${config-path}/jepsen/**", "!${config-path}/jepsen/upgrade/**", "!$test"]
          allow:
            - github.com/manykv/manykv/jepsen
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/internal/freeport$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: jepsen → client, kv, sharding
        jepsen-disk:
          list-mode: lax
          files: ["${config-path}/jepsen/disk/**"]
          allow:
            - github.com/manykv/manykv/jepsen/disk$
            - github.com/manykv/manykv/internal/testtime$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: jepsen/disk → nothing of ours
        jepsen-pods:
          list-mode: lax
          files: ["${config-path}/jepsen/pods/**"]
          allow:
            - github.com/manykv/manykv/jepsen
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/internal/kube/kubetest$
            - github.com/manykv/manykv/kv$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: jepsen/pods → jepsen, client, internal/kube/kubetest, kv, jepsen/sim/dns
        jepsen-tests:
          list-mode: lax
          files: ["${config-path}/jepsen/*_test.go"]
          allow:
            - github.com/manykv/manykv/jepsen
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/cluster$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/internal/freeport$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: tests of jepsen → client, cluster, kv, sharding, transport/pki
        wasi:
          list-mode: lax
          files: ["${config-path}/wasi/**", "!$test"]
          allow:
            - github.com/manykv/manykv/wasi
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/kv$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: wasi → client, kv
        wasi-tests:
          list-mode: lax
          files: ["${config-path}/wasi/**/*_test.go"]
          allow:
            - github.com/manykv/manykv/wasi
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/cluster$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/internal/freeport$
            - github.com/manykv/manykv/internal/testtime$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: tests of wasi → client, cluster, kv, transport/pki
        upgrade:
          list-mode: lax
          files: ["${config-path}/jepsen/upgrade/*.go"]
          allow:
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/jepsen$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: upgrade → client, coordinator, jepsen, kv, sharding
        upgrade-programs:
          list-mode: lax
          files: ["${config-path}/jepsen/upgrade/*/*.go"]
          allow:
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/cluster$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/wasi
          deny:
            - pkg: github.com/manykv/manykv/
              desc: programs of upgrade → client, cluster, kv, wasi
        # What a user of ours writes: the public packages.
        examples:
          list-mode: lax
          files: ["${config-path}/examples/**"]
          allow:
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/wasi
          deny:
            - pkg: github.com/manykv/manykv/
              desc: examples → client, kv, wasi
        client:
          list-mode: lax
          files: ["${config-path}/client/**"]
          allow:
            - github.com/manykv/manykv/internal/cause$
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/internal/config$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport$
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/internal/freeport$
            - github.com/manykv/manykv/internal/testtime$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: client → config, coordinator, internal/signal, internal/wait, kv, sharding, transport
        cluster:
          list-mode: lax
          files: ["${config-path}/cluster/**", "!$test"]
          allow:
            - github.com/manykv/manykv/internal/group$
            - github.com/manykv/manykv/internal/memory$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/cluster
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/coordinator/wire$
            - github.com/manykv/manykv/fsm$
            - github.com/manykv/manykv/internal/diskspace$
            - github.com/manykv/manykv/internal/durable$
            - github.com/manykv/manykv/internal/filelock$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/raftlog$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport$
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/transport/raftnet$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster → coordinator, coordinator/wire, fsm, internal/durable, internal/filelock, internal/group, internal/wait, kv, raftlog, sharding, transport, transport/pki, transport/raftnet
        # What the parts of a node may use.
        cluster-logging:
          list-mode: lax
          files: ["${config-path}/cluster/internal/logging/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/logging$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/logging → nothing of ours
        cluster-datadir:
          list-mode: lax
          files: ["${config-path}/cluster/internal/datadir/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/datadir$
            - github.com/manykv/manykv/fsm$
            - github.com/manykv/manykv/internal/durable$
            - github.com/manykv/manykv/internal/filelock$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/raftlog$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport/raftnet$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/datadir → fsm, internal/durable, internal/filelock, kv, raftlog, sharding, transport/raftnet
        cluster-snapshot:
          list-mode: lax
          files: ["${config-path}/cluster/internal/snapshot/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/datadir$
            - github.com/manykv/manykv/cluster/internal/snapshot$
            - github.com/manykv/manykv/fsm$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/raftlog$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport/raftnet$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/snapshot → datadir, fsm, internal/wait, internal/failpoint, internal/seededbug, kv, raftlog, sharding, transport/raftnet
        cluster-gossip:
          list-mode: lax
          files: ["${config-path}/cluster/internal/gossip/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/gossip$
            - github.com/manykv/manykv/cluster/internal/logging$
            - github.com/manykv/manykv/cluster/internal/peer$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport$
            - github.com/manykv/manykv/transport/pki$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/gossip → logging, peer, coordinator, internal/signal, internal/wait, kv, sharding, transport, transport/pki
        cluster-peer:
          list-mode: lax
          files: ["${config-path}/cluster/internal/peer/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/datadir$
            - github.com/manykv/manykv/cluster/internal/peer$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/peer → datadir, coordinator, internal/signal, internal/wait, kv, sharding, transport
        cluster-space:
          list-mode: lax
          files: ["${config-path}/cluster/internal/space/**"]
          allow:
            - github.com/manykv/manykv/cluster/internal/peer$
            - github.com/manykv/manykv/coordinator$
            - github.com/manykv/manykv/internal/diskspace$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/space → peer, coordinator, internal/diskspace, internal/signal, internal/wait, kv, sharding
        cluster-readindex:
          list-mode: lax
          files: ["${config-path}/cluster/internal/readindex/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/datadir$
            - github.com/manykv/manykv/cluster/internal/peer$
            - github.com/manykv/manykv/cluster/internal/readindex$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport/raftnet$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/readindex → datadir, peer, internal/signal, internal/wait, internal/failpoint, internal/seededbug, kv, sharding, transport/raftnet
        cluster-replica:
          list-mode: lax
          files: ["${config-path}/cluster/internal/replica/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/datadir$
            - github.com/manykv/manykv/cluster/internal/logging$
            - github.com/manykv/manykv/cluster/internal/peer$
            - github.com/manykv/manykv/cluster/internal/readindex$
            - github.com/manykv/manykv/cluster/internal/replica$
            - github.com/manykv/manykv/cluster/internal/snapshot$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/fsm$
            - github.com/manykv/manykv/internal/memory$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/raftlog$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport/raftnet$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/replica → datadir, logging, peer, readindex, snapshot, coordinator, fsm, internal/memory, internal/signal, internal/wait, internal/failpoint, internal/seededbug, kv, raftlog, sharding, transport/raftnet
        cluster-leadership:
          list-mode: lax
          files: ["${config-path}/cluster/internal/leadership/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/datadir$
            - github.com/manykv/manykv/cluster/internal/leadership$
            - github.com/manykv/manykv/cluster/internal/peer$
            - github.com/manykv/manykv/cluster/internal/replica$
            - github.com/manykv/manykv/cluster/internal/snapshot$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport/raftnet$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/leadership → datadir, internal/wait, peer, replica, snapshot, coordinator, kv, sharding, transport/raftnet
        cluster-membership:
          list-mode: lax
          files: ["${config-path}/cluster/internal/membership/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/datadir$
            - github.com/manykv/manykv/cluster/internal/logging$
            - github.com/manykv/manykv/cluster/internal/membership$
            - github.com/manykv/manykv/cluster/internal/peer$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/membership → datadir, logging, peer, coordinator, internal/signal, internal/wait, kv, sharding, transport
        cluster-access:
          list-mode: lax
          files: ["${config-path}/cluster/internal/access/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/access$
            - github.com/manykv/manykv/cluster/internal/peer$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/fsm$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/access → peer, coordinator, fsm, internal/signal, internal/wait, kv, sharding, transport
        cluster-controller:
          list-mode: lax
          files: ["${config-path}/cluster/internal/controller/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/controller$
            - github.com/manykv/manykv/cluster/internal/datadir$
            - github.com/manykv/manykv/cluster/internal/logging$
            - github.com/manykv/manykv/cluster/internal/peer$
            - github.com/manykv/manykv/cluster/internal/replica$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/fsm$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/controller → datadir, logging, peer, replica, coordinator, fsm, internal/signal, internal/wait, failpoint, seededbug, kv, sharding, transport
        cluster-requests:
          list-mode: lax
          files: ["${config-path}/cluster/internal/requests/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cluster/internal/peer$
            - github.com/manykv/manykv/cluster/internal/readindex$
            - github.com/manykv/manykv/cluster/internal/replica$
            - github.com/manykv/manykv/cluster/internal/requests$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/fsm$
            - github.com/manykv/manykv/internal/group$
            - github.com/manykv/manykv/internal/memory$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: cluster/internal/requests → internal/group, internal/signal, internal/wait, peer, readindex, replica, coordinator, fsm, internal/memory, internal/seededbug, kv, sharding, transport
        coordinator-wire:
          list-mode: lax
          files: ["${config-path}/coordinator/wire/**"]
          allow:
            - github.com/manykv/manykv/coordinator/wire$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: coordinator/wire → kv, sharding
        small:
          list-mode: lax
          files: ["${config-path}/internal/{group,memory,signal,wait}/**"]
          allow:
            - github.com/manykv/manykv/internal/group$
            - github.com/manykv/manykv/internal/memory$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/kv$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: internal/group, internal/memory, internal/signal and internal/wait → kv, and each other
        cluster-tests:
          list-mode: lax
          files: ["${config-path}/cluster/*_test.go"]
          allow:
            - github.com/manykv/manykv/internal/diskspace$
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/cluster
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/fsm$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/raftlog$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/jepsen/sim
            - github.com/manykv/manykv/transport$
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/transport/raftnet$
            - github.com/manykv/manykv/transport/certtest$
            - github.com/manykv/manykv/internal/freeport$
            - github.com/manykv/manykv/cmd/internal/backup$
            - github.com/manykv/manykv/internal/testtime$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: tests of cluster → backup, client, coordinator, fsm, kv, raftlog, sharding, sim, transport, transport/raftnet
        coordinator:
          list-mode: lax
          files: ["${config-path}/coordinator/**"]
          allow:
            - github.com/manykv/manykv/internal/cause$
            - github.com/manykv/manykv/internal/group$
            - github.com/manykv/manykv/internal/memory$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport$
            - github.com/manykv/manykv/transport/pki$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: coordinator → internal/group, internal/wait, kv, sharding, transport
        fsm:
          list-mode: lax
          files: ["${config-path}/fsm/**"]
          allow:
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/jepsen/disk$ # for a benchmark
            - github.com/manykv/manykv/fsm$
            - github.com/manykv/manykv/fsm/valuecache$
            - github.com/manykv/manykv/internal/diskspace$
            - github.com/manykv/manykv/internal/group$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/internal/testtime$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: fsm → internal/diskspace, internal/group, internal/signal, internal/wait, kv, sharding
        raftlog:
          list-mode: lax
          files: ["${config-path}/raftlog/**", "!$test"]
          allow:
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/raftlog$
            - github.com/manykv/manykv/internal/durable$
            - github.com/manykv/manykv/internal/group$
            - github.com/manykv/manykv/kv$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: raftlog → internal/durable, internal/group, kv
        raftlog-tests:
          list-mode: lax
          files: ["${config-path}/raftlog/*_test.go"]
          allow:
            - github.com/manykv/manykv/internal/failpoint$
            - github.com/manykv/manykv/raftlog$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/jepsen/sim$
            - github.com/manykv/manykv/internal/testtime$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: tests of raftlog → kv, sim
        transfer:
          list-mode: lax
          files: ["${config-path}/cmd/internal/transfer/**"]
          allow:
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/internal/durable$
            - github.com/manykv/manykv/internal/filelock$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/internal/records$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/cmd/internal/transfer
            - github.com/manykv/manykv/gateway/redis/realredis$
            - github.com/manykv/manykv/internal/wait$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: transfer → client, durable, filelock, kv, records, sharding, wait, and realredis in tests
        backup:
          list-mode: lax
          files: ["${config-path}/cmd/internal/backup/**", "!$test"]
          allow:
            - github.com/manykv/manykv/cmd/internal/backup
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/cmd/internal/transfer$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: backup → client, coordinator, kv, sharding, transfer
        backup-tests:
          list-mode: lax
          files: ["${config-path}/cmd/internal/backup/*_test.go", "${config-path}/cmd/internal/backup/s3/*_test.go"]
          allow:
            - github.com/manykv/manykv/cmd/internal/backup
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/coordinator
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/kvtest$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/cmd/internal/transfer$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: tests of backup → client, coordinator, kv, kvtest, sharding, transfer
        recovery:
          list-mode: lax
          files: ["${config-path}/cmd/internal/recovery/**", "!$test"]
          allow:
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/cluster$
            - github.com/manykv/manykv/fsm$
            - github.com/manykv/manykv/internal/durable$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/internal/diskspace$
            - github.com/manykv/manykv/cmd/internal/recovery$
            - github.com/manykv/manykv/sharding$
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/internal/freeport$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: recovery → client, cluster, diskspace, durable, fsm, kv, sharding, transport/pki
        transfertest:
          list-mode: lax
          files: ["$all", "!$test"]
          deny:
            - pkg: github.com/manykv/manykv/cmd/internal/transfer/transfertest$
              desc: cmd/internal/transfer/transfertest is for tests
        transport:
          list-mode: lax
          files: ["${config-path}/transport/*.go"]
          allow:
            - github.com/manykv/manykv/internal/cause$
            - github.com/manykv/manykv/internal/memory$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/internal/wait$
            - github.com/manykv/manykv/transport$
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/transport/certtest$
            - github.com/manykv/manykv/transport/expiry$
            - github.com/manykv/manykv/internal/freeport$
            - github.com/manykv/manykv/internal/testtime$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: transport → internal/cause, internal/memory, internal/signal, internal/wait, transport/expiry
        transport-pki:
          list-mode: lax
          files: ["${config-path}/transport/pki/**"]
          allow:
            - github.com/manykv/manykv/internal/durable$
            - github.com/manykv/manykv/internal/filelock$
            - github.com/manykv/manykv/transport/expiry$
            - github.com/manykv/manykv/transport/pki$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: transport/pki → internal/durable, internal/filelock, transport/expiry
        transport-raftnet:
          list-mode: lax
          files: ["${config-path}/transport/raftnet/**", "!**/powercut_test.go"] # which has raftlog's AsyncLog, too
          allow:
            - github.com/manykv/manykv/internal/seededbug$
            - github.com/manykv/manykv/internal/signal$
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/transport$
            - github.com/manykv/manykv/transport/pki$
            - github.com/manykv/manykv/transport/raftnet$
            - github.com/manykv/manykv/internal/testtime$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: transport/raftnet → internal/signal, kv, transport, seededbug
        sharding:
          list-mode: lax
          files: ["${config-path}/sharding/**"]
          allow:
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/sharding$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: sharding → kv
        kv:
          list-mode: lax
          files: ["${config-path}/kv/**"]
          allow:
            - github.com/manykv/manykv/internal/cause$
            - github.com/manykv/manykv/kv$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: kv → internal/cause
        kube:
          list-mode: lax
          files: ["${config-path}/internal/kube/**"]
          allow:
            - github.com/manykv/manykv/internal/kube
          deny:
            - pkg: github.com/manykv/manykv/
              desc: kube → nothing of ours
        benchload:
          list-mode: lax
          files: ["${config-path}/internal/benchload/**"]
          allow:
            - github.com/manykv/manykv/kv$
            - github.com/manykv/manykv/internal/benchload$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: benchload → kv
        records:
          list-mode: lax
          files: ["${config-path}/internal/records/**"]
          allow:
            - github.com/manykv/manykv/kv$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: records → kv
        sim:
          list-mode: lax
          files: ["${config-path}/jepsen/sim/**"]
          allow:
            - github.com/manykv/manykv/jepsen/sim$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: sim → nothing of ours
        failpoint:
          list-mode: lax
          files: ["${config-path}/internal/failpoint/**"]
          allow:
            - github.com/manykv/manykv/internal/failpoint$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: failpoint → nothing of ours
        seededbug:
          list-mode: lax
          files: ["${config-path}/internal/seededbug/**"]
          allow:
            - github.com/manykv/manykv/internal/seededbug$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: seededbug → nothing of ours
        # Certificates are made by commands, and by tests of what needs some; a
        # node reads its gossip key.
        pki:
          list-mode: lax
          files: ["$all", "!$test", "!${config-path}/cmd/**", "!${config-path}/cluster/**", "!${config-path}/kvtest/**", "!${config-path}/internal/{local,podcerts,recovery}/**"]
          deny:
            - pkg: github.com/manykv/manykv/transport/pki$
              desc: transport/pki is for cmd, cluster, kvtest, local, podcerts, recovery and tests
        kvtest:
          list-mode: lax
          files: ["${config-path}/kvtest/**"]
          allow:
            - github.com/manykv/manykv/client$
            - github.com/manykv/manykv/cluster$
            - github.com/manykv/manykv/kvtest$
            - github.com/manykv/manykv/transport/pki$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: kvtest → client, cluster, transport/pki
        kvtest-users:
          list-mode: lax
          files: ["$all", "!$test"]
          deny:
            - pkg: github.com/manykv/manykv/kvtest$
              desc: kvtest is for tests
        certtest:
          list-mode: lax
          files: ["$all", "!$test"]
          deny:
            - pkg: github.com/manykv/manykv/transport/certtest$
              desc: transport/certtest is for tests
        freeport:
          list-mode: lax
          files: ["$all", "!$test", "!${config-path}/jepsen/**", "!${config-path}/gateway/redis/realredis/**", "!${config-path}/tools/bench/**"]
          deny:
            - pkg: github.com/manykv/manykv/internal/freeport$
              desc: internal/freeport is for tests and benchmarks
        testtime:
          list-mode: lax
          files: ["$all", "!$test"]
          deny:
            - pkg: github.com/manykv/manykv/internal/testtime$
              desc: internal/testtime is for tests
        kubetest:
          list-mode: lax
          files: ["$all", "!$test"]
          deny:
            - pkg: github.com/manykv/manykv/internal/kube/kubetest$
              desc: internal/kube/kubetest is for tests
        # A new folder gets its arrows here before it imports anything of ours.
        elsewhere:
          list-mode: lax
          files:
            - "$all"
            - "!${config-path}/{client,cluster,cmd,coordinator,examples,fsm,gateway,jepsen,kv,kvtest,raftlog,sharding,transport,wasi}/**"
            - "!${config-path}/internal/{address,backup,config,exitcode,kube,benchload,local,podcerts,records,recovery,server,status,terminal,transfer}/**"
          deny:
            - pkg: github.com/manykv/manykv/
              desc: this folder has no arrows in .golangci.yml yet
        quic:
          list-mode: lax
          files: ["$all", "!${config-path}/transport/*.go"]
          deny:
            - pkg: github.com/quic-go/quic-go
              desc: quic-go is for transport
        prometheus:
          list-mode: lax
          files: ["$all", "!${config-path}/cluster/m*.go", "!${config-path}/cluster/node.go", "!${config-path}/cmd/internal/server/http.go"]
          deny:
            - pkg: github.com/prometheus/client_golang
              desc: Prometheus is for cluster's metrics and what serves them
        memberlist:
          list-mode: lax
          files: ["$all", "!${config-path}/cluster/internal/gossip/*.go", "!${config-path}/transport/*_test.go"]
          deny:
            - pkg: github.com/hashicorp/memberlist
              desc: memberlist is for cluster/internal/gossip and transport's tests
        raft:
          list-mode: lax
          files:
            - "$all"
            - "!${config-path}/cluster/**"
            - "!${config-path}/raftlog/**"
            - "!${config-path}/transport/raftnet/**"
            - "!${config-path}/cmd/internal/recovery/*_test.go"
            - "!${config-path}/jepsen/disk/*_test.go"
          deny:
            - pkg: github.com/hashicorp/raft$
              desc: hashicorp/raft is for cluster, raftlog and transport/raftnet
        log-stores:
          list-mode: lax
          files: ["$all", "!${config-path}/raftlog/**", "!${config-path}/jepsen/disk/*_test.go"]
          deny:
            - pkg: github.com/hashicorp/raft-boltdb
              desc: raft-boltdb is for raftlog
            - pkg: github.com/hashicorp/raft-wal
              desc: raft-wal is for raftlog
        go-fuse:
          list-mode: lax
          files: ["$all", "!${config-path}/jepsen/disk/**"]
          deny:
            - pkg: github.com/hanwen/go-fuse
              desc: go-fuse is for jepsen/disk
        wazero:
          list-mode: lax
          files: ["$all", "!${config-path}/wasi/**", "!${config-path}/gateway/redis/lua/**"]
          deny:
            - pkg: github.com/tetratelabs/wazero
              desc: wazero is for wasi and gateway/redis/lua
        pebble:
          list-mode: lax
          files: ["$all", "!${config-path}/fsm/**", "!${config-path}/jepsen/disk/*_test.go"]
          deny:
            - pkg: github.com/cockroachdb/pebble
              desc: Pebble is for fsm
        aws:
          list-mode: lax
          files: ["$all", "!${config-path}/cmd/internal/backup/s3/**"]
          deny:
            - pkg: github.com/aws/
              desc: the AWS SDK is for cmd/internal/backup/s3
        gateway-lua:
          list-mode: lax
          files: ["${config-path}/gateway/redis/lua/**"]
          allow:
            - github.com/manykv/manykv/gateway/redis/lua$
            - github.com/manykv/manykv/gateway/redis/realredis$
          deny:
            - pkg: github.com/manykv/manykv/
              desc: gateway/redis/lua → nothing of ours, and realredis in tests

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
      - path: ^(cmd/[^/]+|jepsen/upgrade/app)/main\.go$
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
      # A transport carries every field that raft itself still fills.
      - path: ^transport/raftnet/
        linters: [staticcheck]
        text: "SA1019: .*hashicorp/raft\\..*deprecated"
